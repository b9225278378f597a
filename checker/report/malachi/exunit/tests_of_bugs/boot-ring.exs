setup do: %{rig: cluster([:a], log_vnodes: 2)}

finding "a broker that restarts after a reshard knows a topic", "the topic has not moved" do
  topic = name_for_reshard(rig, trigger)
  create_topic(rig, topic)
  :ok = produce(rig, topic, "r0")
  grow(rig)
  wait("the topic", fn -> lookup(rig, topic) == :ok end)
  crash(rig, :a, :broker)

  assert eventually(:ok, fn -> lookup(rig, topic) end) == :ok
end
