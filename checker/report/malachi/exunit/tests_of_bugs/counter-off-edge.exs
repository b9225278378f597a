cluster_of([:a, :b, :c])

finding "some surviving node takes a produce after a failover", "no unreplicated record" do
  topic = topic(rig, %{{0, 0} => :a})
  lone_tail(rig, topic, trigger)
  start(rig, [:b, :c])
  kill(rig, :a)
  await_seal(rig, topic)
  settle(rig)

  assert [produce(rig, topic, "r2", via: :b), produce(rig, topic, "r3", via: :c)] == [:ok, :ok]
end
