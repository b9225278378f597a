cluster_of([:a, :b, :c])

finding "two nodes that open one segment lose no record", "they list the same brokers" do
  if trigger, do: pin_view(rig, :b, [:a, :b])

  # Both opens and both appends have to fall between two refreshes of b, which a slow round misses.
  for _round <- 1..4 do
    topic = topic(rig, %{{0, 0} => [:c, :b]})
    after_refresh(rig, :b)
    pause(rig, :b, :broker)
    late = queued(fn -> with {:ok, stream} <- open(rig, :b, topic), do: append(stream, "r1") end, 200)
    :ok = produce(rig, topic, "r0", via: :c)
    resume(rig, :b, :broker)

    if Task.await(late, 30_000) != :ok, do: :ok = produce(rig, topic, "r1")
    assert seen(read_until(reader(topic), rig, "r1")) == {~w(r0 r1), nil, 0}
  end
end
