cluster_of([:a, :b, :c])

finding "a consumer gets past a record that is damaged on the primary", "a follower's copy is damaged" do
  topic = topic(rig, %{{0, 0} => :a})
  for value <- ~w(r0 doomed r2), do: :ok = produce(rig, topic, value)
  segment = active(rig, topic)
  wait("three copies", fn -> Enum.all?(rig.names, &(held(rig, &1, segment) == 3)) end)
  damage(copy_dir(rig, if(trigger, do: :a, else: :c), segment.id), "doomed")

  assert seen(read_until(reader(topic), rig, "r2", ms: 20_000)) == {~w(r0 doomed r2), nil, 0}
end
