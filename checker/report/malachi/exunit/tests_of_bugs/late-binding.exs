cluster_of([:a, :b, :c])

finding "a binding that timed out does not undo a confirmed one",
        "it is handled before the newer one" do
  topic = topic(rig)
  for policy <- ~w(older newer), do: bind(rig, :a, topic(rig), policy, [])
  pause(rig, :b, :broker)
  {:error, "timeout" <> _} = ask(rig, :b, :bind, topic, "older")
  unless trigger, do: resume(rig, :b, :broker) && Process.sleep(1_000)
  :ok = ask(rig, :a, :bind, topic, "newer")
  resume(rig, :b, :broker)
  Process.sleep(3_500)

  assert policy_at(rig, :c, topic) == "newer"
end
