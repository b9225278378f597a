cluster_of([:a, :b, :c])

finding "acknowledged records outlive the loss of the primary's copy", "a follower loses its copy" do
  topic = topic(rig, %{{0, 0} => :a})
  for value <- ~w(r0 r1 r2), do: :ok = produce(rig, topic, value)
  segment = active(rig, topic)
  wait("three copies", fn -> Enum.all?([:a, :b, :c], &(held(rig, &1, segment) == 3)) end)
  kill(rig, [:a, :b, :c])

  [_ | _] = File.rm_rf!(copy_dir(rig, if(trigger, do: :a, else: :c), segment.id))

  start(rig, [:a, :b, :c])

  :ok = produce(rig, topic, "r3")
  roll(rig, :a, topic)
  # Healing gets two passes, in which it may cut the good copies.
  Process.sleep(12_000)
  assert seen(read_until(reader(topic), rig, "r3")) == {~w(r0 r1 r2 r3), nil, 0}
end
