cluster_of([:a, :b, :c])

finding "a consumer misses nothing when a failover overtakes a roll", "no unreplicated record" do
  topic = topic(rig, %{{0, 0} => :c})
  {:ok, stream} = open(rig, :c, topic)
  :ok = append(stream, "r0")
  %{got: ["r0"]} = reader = read_at(reader(topic), rig, :c)
  if trigger, do: strand(rig, stream, [:a, :b], "failed")

  # c stalls with its own fence in its mailbox, until the others have failed it over.
  pause(rig, :c, :store)
  ask_roll(rig, :c, topic)
  pause(rig, :c, [:broker, :membership])
  await_seal(rig, topic)
  resume(rig, :c, [:membership, :store])
  Process.sleep(500)
  fetch = queued(fn -> read_at(reader, rig, :c) end)
  resume(rig, :c, :broker)
  reader = Task.await(fetch, 30_000)
  settle(rig)

  :ok = produce(rig, topic, "r1", via: :c)
  :ok = produce(rig, topic, "r2", via: :c)
  assert seen(read_until(reader, rig, "r2")) == {~w(r0 r1 r2), nil, 0}
end
