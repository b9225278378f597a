cluster_of([:a, :b, :c])

finding "a child's consumer gets the parent's last record at another node",
        "it starts two seconds later" do
  # c leads another topic and is slow, so each pass of probes takes its full 250 ms.
  :ok = produce(rig, topic(rig, %{{0, 0} => :c}), "other")
  topic = topic(rig, %{{0, 0} => :a})
  :ok = produce(rig, topic, "r0")
  Process.sleep(2_300)
  pause(rig, :b, :broker)
  Process.sleep(100)
  :ok = produce(rig, topic, "r1")
  split(rig, :a, topic, 0)
  reader = first_read(rig, topic, :c, trigger)

  :ok = produce(rig, topic, "r2", range: reader.range)
  assert seen(read_until(reader, rig, "r2")) == {~w(r0 r1 r2), nil, 0}
end
