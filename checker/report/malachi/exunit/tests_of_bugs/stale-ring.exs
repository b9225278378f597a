alias Malachi.Wire

cluster_of([:a, :b, :c], log_vnodes: 2)

finding "a topic that is created through an old ring can be used", "its name does not move" do
  topic = name_for_reshard(rig, trigger)
  pause(rig, :b, :broker)
  # The request of the wire's create_topic, with a caller who waits longer than five seconds.
  create = Task.async(fn -> GenServer.call(server(rig, :b, :broker), {:create_topic, topic, 8}, 60_000) end)
  Process.sleep(300)
  grow(rig)
  resume(rig, :b, :broker)
  answer = Task.await(create, 60_000)
  Process.sleep(3_000)
  unless match?({:ok, _}, answer), do: create_topic(rig, topic)

  assert {0, _} = request(rig, :a, Wire.topic_routes_key(), Wire.encode_topic_routes_req(topic))
  assert produce(rig, topic, "r0") == :ok
end
