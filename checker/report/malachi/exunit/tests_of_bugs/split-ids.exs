cluster_of([:a, :b, :c])

finding "an append in flight during two splits reaches its key's range",
        "a refresh lies between the splits" do
  topic = topic(rig, %{{2, 0} => :b, {3, 0} => :b})
  key = Enum.find_value(1..999, &(Malachi.Keyspace.position_of("k#{&1}", 256) in 128..191 && "k#{&1}"))
  split(rig, :b, topic, 0)
  Process.sleep(1_300)
  {:ok, stream} = open(rig, :b, topic, 2)

  if trigger, do: pause(rig, :b, :broker)
  split(rig, :a, topic, 1)
  unless trigger, do: Process.sleep(2_300) && pause(rig, :b, :broker)
  second = queued(fn -> split(rig, :b, topic, 2) end)
  send_append(stream, "r0", key: key)
  Process.sleep(200)
  resume(rig, :b, :broker)
  Task.await(second)

  range = owner(rig, topic, key)
  if answer(stream) != :ok, do: :ok = produce(rig, topic, "r0", range: range, key: key)
  assert seen(read_until(reader(topic, range), rig, "r0")) == {~w(r0), nil, 0}
end
