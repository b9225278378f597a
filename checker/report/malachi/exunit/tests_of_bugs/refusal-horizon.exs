cluster_of([:a, :b, :c])

finding "a consumer misses nothing when a fenced primary dies", "no unreplicated record" do
  topic = topic(rig, %{{0, 0} => :c})
  {:ok, stream} = open(rig, :c, topic)
  :ok = append(stream, "r0")
  if trigger, do: strand(rig, stream, [:a, :b], "failed")

  # All this happens between two healing passes. b sends a fence, and never handles the answer.
  pause(rig, :a, :healer)
  pause(rig, :c, :store)
  ask_roll(rig, :b, topic)
  pause(rig, :b, :broker)
  resume(rig, :c, :store)
  Process.sleep(200)
  {:error, _} = append(stream, "refused")
  reader = read_at(reader(topic), rig, :c)
  kill(rig, :c)
  crash(rig, :b, :broker)
  resume(rig, :a, :healer)
  await_seal(rig, topic)
  settle(rig)

  :ok = produce(rig, topic, "r1", via: :b)
  :ok = produce(rig, topic, "r2", via: :b)
  assert seen(read_until(reader, rig, "r2")) == {~w(r0 r1 r2), nil, 0}
end
