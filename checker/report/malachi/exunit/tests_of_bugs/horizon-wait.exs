cluster_of([:a, :b, :c])

finding "a restarted primary serves reads once the followers are back", "no roll meanwhile" do
  topic = topic(rig, %{{0, 0} => :b})
  :ok = produce(rig, topic, "r0")
  for name <- [:a, :c], do: pause(rig, name, :store)
  crash(rig, :b, :broker)
  Process.sleep(1_300)
  if trigger, do: roll(rig, :a, topic)
  Process.sleep(2_300)
  for name <- [:a, :c], do: resume(rig, name, :store)

  assert seen(read_until(reader(topic), rig, "r0", via: :b)) == {~w(r0), nil, 0}
end
