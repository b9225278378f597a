cluster_of([:a, :b, :c])

finding "the first retry after a roll succeeds", "the primary's own node rolls" do
  topic = topic(rig, %{{0, 0} => :b, {0, 1} => :b})
  {:ok, stream} = open(rig, :b, topic)
  :ok = append(stream, "r0")
  after_refresh(rig, :b)
  roll(rig, if(trigger, do: :a, else: :b), topic)
  {:error, _} = append(stream, "r1")

  retried = with {:ok, stream} <- open(rig, :b, topic), do: append(stream, "r1")
  :ok = produce(rig, topic, "r2")
  assert retried == :ok
end
