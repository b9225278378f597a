cluster_of([:a, :b, :c])

finding "a node that missed a seal and an expiry leads the next segment", "it sees the seal" do
  topic = topic(rig, %{{0, 0} => :a, {0, 1} => :b})
  bind(rig, :a, topic, "brief", [{"retention.max_age_ms", 1}])
  :ok = produce(rig, topic, "r0", via: :b)
  Process.sleep(1_300)
  if trigger, do: pause(rig, :b, :broker)
  roll(rig, :a, topic)
  Process.sleep(1_300)
  {:error, "moved"} = open(rig, :a, topic)
  sweep_until(rig, :a, topic, 1)
  resume(rig, :b, :broker)

  assert produce(rig, topic, "r1") == :ok
end
