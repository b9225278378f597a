alias Malachi.Cluster.{LeaseHolder, MembershipServer}

setup do: %{rig: cluster([:a, :b, :c], log_vnodes: 2)}

finding "a topic takes writes after the node that was moving it has stopped", "gossip has spread the split" do
  holder =
    wait("a lease", fn -> Enum.find(rig.names, &on(rig, &1, LeaseHolder, :leader?, [Malachi.LogLeaseHolder])) end)

  others = rig.names -- [holder]
  topic = name_for_reshard(rig, true)
  create_topic(rig, topic)

  if trigger, do: for(name <- others, do: pause(rig, name, :membership))
  trap = trap(rig, holder, :ra, :process_command, [:_, {:insert_topic, :_}, :_])
  spawn(fn -> reshard(rig, holder, 3) end)
  true = caught?(trap)
  unless trigger, do: wait("gossip", fn -> Enum.all?(others, &pending?(rig, &1)) end)
  kill(rig, holder)

  # The holder's last gossip is lost with it. Without this, the test would depend on its timer.
  for name <- others, trigger do
    :sys.replace_state(server(rig, name, :membership), &Findings.Trap.lose_casts/1)
    resume(rig, name, :membership)
  end

  # Each try lasts up to ten seconds, and the lease ends after fifteen.
  Enum.any?(1..6, fn _ -> produce(rig, topic, "r0") == :ok end)
  assert produce(rig, topic, "r1") == :ok
end

defp pending?(rig, name), do: MembershipServer.topology(server(rig, name, :membership)).pending
