setup do: %{rig: cluster([:a, :b, :c, :d, :e])}

finding "healing gets past a former replica whose copy is damaged", "that copy is intact" do
  topic = topic(rig, %{{0, 0} => [:a, :b, :c]})
  for value <- ~w(r0 doomed), do: :ok = produce(rig, topic, value)
  segment = active(rig, topic)
  wait("three copies", fn -> Enum.all?([:a, :b, :c], &(held(rig, &1, segment) == 2)) end)
  roll(rig, :a, topic)
  lists? = fn name -> server(rig, name, :store) in hd(segments(rig, topic)).replica_set end

  kill(rig, :b)
  wait("a new replica", fn -> not lists?.(:b) end)
  if trigger, do: damage(copy_dir(rig, :b, segment.id), "doomed")
  start(rig, [:b])
  kill(rig, :c)

  assert eventually(3, fn -> Enum.count(up(rig), lists?) end, 30_000) == 3
end
