alias Malachi.BrokerServer

cluster_of([:a, :b, :c])

finding "the next segment's primary accepts a valid cursor", "the sealed segment is still listed" do
  topic = topic(rig, %{{0, 0} => :a, {0, 1} => :b})
  if trigger, do: bind(rig, :a, topic, "brief", [{"retention.max_age_ms", 1}])
  pause(rig, :b, :broker)
  :ok = produce(rig, topic, "r0")
  %{got: ["r0"]} = reader = read_at(reader(topic), rig, :a)
  roll(rig, :a, topic)
  {:error, "moved"} = open(rig, :a, topic)
  if trigger, do: sweep_until(rig, :a, topic, 1)
  resume(rig, :b, :broker)
  wait("b's refresh", fn -> BrokerServer.metadata(server(rig, :b, :broker)).segments[{{topic, 0}, 1}] end)

  assert read_at(reader, rig, :b).error == nil
end
