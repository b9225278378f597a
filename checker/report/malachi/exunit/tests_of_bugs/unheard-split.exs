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

  # The lease ends after fifteen seconds. A try can take several, so they are bounded by time.
  deadline = System.monotonic_time(:second) + 60
  over? = fn -> System.monotonic_time(:second) > deadline end
  wait("a minute", fn -> produce(rig, topic, "r0", retries: 1) == :ok or over?.() end, 120_000)
  assert produce(rig, topic, "r1", retries: 2) == :ok
end

defp pending?(rig, name), do: MembershipServer.topology(server(rig, name, :membership)).pending
