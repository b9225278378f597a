cluster_of([:a, :b, :c])

finding "a node shows the newer policy after its next refresh", "another node made both bindings" do
  topic = topic(rig)
  for policy <- ~w(older newer), do: bind(rig, :a, topic(rig), policy, [])
  after_refresh(rig, :b)
  :ok = ask(rig, if(trigger, do: :b, else: :c), :bind, topic, "older")
  :ok = ask(rig, :a, :bind, topic, "newer")
  after_refresh(rig, :b)

  assert policy_at(rig, :b, topic) == "newer"
end
