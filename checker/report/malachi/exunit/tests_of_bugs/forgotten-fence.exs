cluster_of([:a, :b, :c])

finding "a record that a thawed primary acknowledges is delivered", "its segment has not expired" do
  topic = topic(rig, %{{0, 0} => :b, {0, 1} => :a})
  {:ok, stream} = open(rig, :b, topic)
  :ok = append(stream, "r0")
  %{got: ["r0"]} = reader = read_at(reader(topic), rig, :b)

  signal(rig, :b, "STOP")
  await_seal(rig, topic)
  wait("the next segment", fn -> match?({:ok, _}, open(rig, :a, topic)) end)

  if trigger do
    bind(rig, :a, topic, "brief", [{"retention.max_age_ms", 1}])
    send({Malachi.LogRetention, host(rig, :a)}, :tick)
    wait("the expiry", fn -> length(segments(rig, topic)) == 1 end)
    # The sweep waits five seconds for the frozen replica, and then deletes the other copies.
    Process.sleep(7_000)
  end

  signal(rig, :b, "CONT")
  settle(rig)
  Process.sleep(2_000)

  if append(stream, "r1") != :ok, do: :ok = produce(rig, topic, "r1")
  :ok = produce(rig, topic, "r2")
  assert seen(read_until(reader, rig, "r2")) == {~w(r0 r1 r2), nil, 0}
end
