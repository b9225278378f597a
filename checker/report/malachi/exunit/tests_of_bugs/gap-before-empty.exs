cluster_of([:a])

# Takes a minute: Malachi keeps a segment for that long after its messages' TTL.
finding "a consumer gets past a segment that was removed for its TTL", "no empty segment" do
  topic = topic(rig)
  :ok = produce(rig, topic, "r0")
  roll(rig, :a, topic)
  :ok = produce(rig, topic, "brief", headers: [{"malachi-ttl-ms", "1"}])
  roll(rig, :a, topic)
  if trigger, do: idle_roll(rig, topic)
  :ok = produce(rig, topic, "r1")
  Process.sleep(60_000)
  sweep_until(rig, :a, topic, if(trigger, do: 3, else: 2))

  assert seen(read_until(reader(topic), rig, "r1")) == {~w(r0 r1), nil, 0}
end
