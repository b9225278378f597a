cluster_of([:a, :b, :c])

finding "a record outlives a node that thought it was alone", "it lists all brokers" do
  topic = topic(rig, %{{0, 0} => :c})
  if trigger, do: pin_view(rig, :c, [:c])
  first = with {:ok, stream} <- open(rig, :c, topic), do: append(stream, "r0")
  pin_view(rig, :c, [:a, :b, :c])
  if first != :ok, do: :ok = produce(rig, topic, "r0")
  kill(rig, :c)

  assert seen(read_until(reader(topic), rig, "r0", ms: 20_000)) == {~w(r0), nil, 0}
end
