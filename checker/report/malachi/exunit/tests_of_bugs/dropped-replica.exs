alias Malachi.Cluster.ReplicationServer

setup do: %{rig: cluster([:a, :b, :c])}

finding "a node that is down stays a replica while there is no spare", "no copy has failed" do
  topic = topic(rig, %{{0, 0} => [:c, :b]})
  :ok = produce(rig, topic, "r0")
  segment = active(rig, topic)
  wait("three copies", fn -> Enum.all?(rig.names, &(held(rig, &1, segment) == 1)) end)
  roll(rig, :a, topic)
  if trigger, do: :ok = ReplicationServer.fail_copy(server(rig, :b, :store), segment.id, :eio)
  kill(rig, :c)
  settle(rig)
  Process.sleep(12_000)

  assert server(rig, :c, :store) in hd(segments(rig, topic)).replica_set
end
