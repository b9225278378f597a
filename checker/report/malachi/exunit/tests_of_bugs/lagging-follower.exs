# A follower stays behind only while its catch-up ends before the next flush, so the period is widened from 10 ms.
setup %{kind: kind} do
  settings = [replication_group_commit: kind == :trigger, replication_group_commit_interval_ms: 500]
  %{rig: cluster([:a, :b, :c], settings)}
end

finding "a follower that has missed a batch can later form the majority", "no group commit" do
  topic = topic(rig, %{{0, 0} => :a})
  {:ok, stream} = open(rig, :a, topic)
  :ok = append(stream, "r0")
  pause(rig, :b, :store)
  :ok = append(stream, "missed")
  crash(rig, :b, :store)

  # While c carries the majority, b has ten chances to catch up.
  for _ <- 1..10 do
    :ok = append(stream, "r")
    Process.sleep(100)
  end

  kill(rig, :c)
  assert Enum.any?(1..3, fn _ -> append(stream, "last") == :ok end), "three appends in a row failed"
end
