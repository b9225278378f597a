alias Malachi.Cluster.{ReplicationServer, Scrubber}

setup do: %{rig: cluster([:a, :b, :c])}

finding "a scrub leaves a short copy its records", "its source stays up" do
  topic = topic(rig, %{{0, 0} => [:a, :b]})
  :ok = produce(rig, topic, "r0")
  segment = active(rig, topic)
  wait("three copies", fn -> Enum.all?(rig.names, &(held(rig, &1, segment) == 1)) end)
  for name <- rig.names, do: pause(rig, name, :healer)
  {:ok, stream} = open(rig, :a, topic)
  strand(rig, stream, [:b, :c], "r1")
  roll(rig, :a, topic)
  Process.sleep(1_300)
  1 = held(rig, :b, segment)

  trap = trap(rig, :b, ReplicationServer, :delete, [:_, :_])
  scrub = Task.async(fn -> Scrubber.scrub_now({Malachi.LogScrubber, host(rig, :b)}) end)
  if caught?(trap) and trigger, do: kill(rig, :a)
  send(trap, :release)
  Task.await(scrub, 60_000)

  assert held(rig, :b, segment) in [1, 2]
end
