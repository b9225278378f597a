alias Malachi.Cluster.HashRing

setup do: %{rig: cluster([:a], log_vnodes: 2)}

finding "a topic outlives a reshard whose last write is slow", "that write takes two seconds" do
  # Marking the vnodes as formed also writes the ring, so it has to be over.
  wait("formed vnodes", fn -> Enum.all?(vnodes(rig), &formed?(topology(rig), &1)) end, 90_000)
  topic = name_for_reshard(rig, true)
  create_topic(rig, topic)
  :ok = produce(rig, topic, "r0")
  size = length(vnodes(rig)) + 1

  # The vnodes hold the reshard between its first write of the ring and its last.
  servers = for id <- vnodes(rig), do: {id, host(rig, :a)}
  Enum.each(servers, &:sys.suspend/1)
  reshard = Task.async(fn -> reshard(rig, :a, size) end)
  wait("the first write", fn -> topology(rig).pending end)
  pause(rig, :a, :ring)
  Enum.each(servers, &:sys.resume/1)
  Process.sleep(if trigger, do: 7_000, else: 2_000)
  resume(rig, :a, :ring)
  if Task.await(reshard, 60_000) != :ok, do: reshard(rig, :a, size)
  Process.sleep(3_000)

  assert eventually(:ok, fn -> lookup(rig, topic) end, 40_000) == :ok
end

defp vnodes(rig), do: HashRing.vnode_ids(ring(rig))

# v0.28.3 has no such marks.
defp formed?(%module{} = topology, id) do
  not function_exported?(Code.ensure_loaded!(module), :formed?, 2) or module.formed?(topology, id)
end
