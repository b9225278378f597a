cluster_of([:a, :b, :c])

finding "a child's consumer gets the parent's records at a restarted node",
        "it starts two seconds later" do
  :ok = produce(rig, topic(rig, %{{0, 0} => :c}), "other")
  topic = topic(rig, %{{0, 0} => :a})
  :ok = produce(rig, topic, "r0")
  pause(rig, :a, :store)
  crash(rig, :b, :broker)
  pause(rig, :b, :broker)
  Process.sleep(600)
  resume(rig, :a, :store)
  split(rig, :a, topic, 0)
  reader = first_read(rig, topic, :c, trigger)

  :ok = produce(rig, topic, "r1", range: reader.range)
  assert seen(read_until(reader, rig, "r1")) == {~w(r0 r1), nil, 0}
end
