cluster_of([:a, :b, :c])

finding "a consumer reaches the next segment after the primary is lost", "no unreplicated record" do
  topic = topic(rig, %{{0, 0} => :a})
  lone_tail(rig, topic, trigger)
  start(rig, :b)
  roll(rig, :a, topic)
  :ok = produce(rig, topic, "r2")
  # Healing gets two passes while c is still down.
  Process.sleep(11_000)
  kill(rig, :a)
  start(rig, :c)

  reader = read_until(reader(topic), rig, "r2", ms: 20_000)
  assert {reader.got -- ["r1"], reader.error} == {~w(r0 r2), nil}
end
