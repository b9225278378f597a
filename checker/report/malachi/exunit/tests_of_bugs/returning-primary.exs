alias Malachi.Cluster.ReplicationServer

cluster_of([:a, :b, :c])

finding "a range takes records after a failover that only fenced", "nothing is fenced" do
  topic = topic(rig, %{{0, 0} => :a})
  :ok = produce(rig, topic, "r0")
  segment = active(rig, topic)
  for name <- [:b, :c], trigger, do: {:ok, _, _} = ReplicationServer.seal(server(rig, name, :store), segment.id, 0)

  assert produce(rig, topic, "r1") == :ok
end
