# The flush period is widened from 10 ms, so that the crash lands inside it.
cluster_of([:a, :b, :c], replication_group_commit: true, replication_group_commit_interval_ms: 1_000)

finding "with every disk intact, a record outlives the loss of its primary",
        "the crash comes after the flush" do
  topic = topic(rig, %{{0, 0} => :c})
  {:ok, stream} = open(rig, :c, topic)
  :ok = append(stream, "r0")
  Process.sleep(1_200)
  send_append(stream, "unanswered")
  wait("the push", fn -> held(rig, :a, active(rig, topic)) == 2 end)
  unless trigger, do: Process.sleep(1_500)
  crash(rig, :c, :store)
  answer(stream)

  :ok = produce(rig, topic, "r1")
  :ok = produce(rig, topic, "r2")
  kill(rig, :c)
  await_seal(rig, topic)
  reader = read_until(reader(topic), rig, "r2")
  assert {reader.got -- ["unanswered"], reader.error, reader.expired} == {~w(r0 r1 r2), nil, 0}
end
