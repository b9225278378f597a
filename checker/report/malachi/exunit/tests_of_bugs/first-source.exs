setup do: %{rig: cluster([:a, :b, :c, :d])}

finding "healing makes a second full copy before the next disk fails",
        "the second follower is the short one" do
  {short, full} = if trigger, do: {:b, :c}, else: {:c, :b}
  topic = topic(rig, %{{0, 0} => [:d, :b, :c]})
  :ok = produce(rig, topic, "r0")
  wait("a copy", fn -> held(rig, short, active(rig, topic)) == 1 end)
  pause(rig, short, :store)
  :ok = produce(rig, topic, "r1")
  crash(rig, short, :store)

  # The roll and the primary's death fall between two healing passes.
  pause(rig, :a, :healer)
  roll(rig, :a, topic)
  kill(rig, :d)
  settle(rig)
  resume(rig, :a, :healer)
  Process.sleep(16_000)
  :ok = on(rig, full, Supervisor, :terminate_child, [Malachi.Supervisor, Malachi.LogReplication])
  File.rm_rf!(copy_dir(rig, full, {{topic, 0}, 0}))

  assert seen(read_until(reader(topic), rig, "r1")) == {~w(r0 r1), nil, 0}
end
