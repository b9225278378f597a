cluster_of([:a, :b, :c])

finding "an acknowledged record is delivered after overlapping restarts", "no follower misses it" do
  topic = topic(rig, %{{0, 0} => :a})
  :ok = produce(rig, topic, "r0")
  unless trigger, do: :ok = produce(rig, topic, "r1")
  Process.sleep(500)
  kill(rig, :c)
  if trigger, do: :ok = produce(rig, topic, "r1")
  start(rig, :c)
  kill(rig, [:b, :a])
  start(rig, :a)
  start(rig, :b)

  assert seen(read_until(reader(topic), rig, "r1")) == {~w(r0 r1), nil, 0}
end
