setup do: %{rig: cluster([:a, :b, :c, :d, :e])}

finding "a consumer gets past a segment that an operator and a roll both seal", "no roll" do
  topic = topic(rig, %{{0, 0} => [:a, :d, :e]})
  {:ok, stream} = open(rig, :a, topic)
  :ok = append(stream, "r0")
  kill(rig, [:d, :e])
  settle(rig)

  plan = wait("a plan", fn -> with {:error, _} <- blocked(rig, :inspect_range, [topic, 0, nil]), do: nil end)
  {:ok, %{offset: 1} = plan} = plan
  {:error, _} = append(stream, "failed")

  # The seal waits for its entry in the audit log, between its last check and the cut.
  for name <- up(rig), do: pause(rig, name, :audit)
  seal = queued(fn -> blocked(rig, :seal, [plan, %{unknown_loss: false, groups_beyond: []}, "operator"]) end)
  if trigger, do: roll(rig, :a, topic)
  for name <- up(rig), do: resume(rig, name, :audit)
  answer = Task.await(seal, 60_000)
  unless trigger, do: {:ok, _} = answer

  :ok = produce(rig, topic, "r1")
  reader = read_until(reader(topic), rig, "r1")
  assert {reader.got -- ["failed"], reader.error} == {~w(r0 r1), nil}
end

defp blocked(rig, function, args), do: on(rig, :a, Malachi.BlockedRanges, function, args)
