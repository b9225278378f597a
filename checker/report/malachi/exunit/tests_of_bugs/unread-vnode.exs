cluster_of([:a, :b, :c], log_vnodes: 2)

finding "an open stream gets only errors that the guide calls transient", "its topic does not move" do
  topic = name_for_reshard(rig, trigger)
  create_topic(rig, topic)
  :ok = produce(rig, topic, "r0")
  {:ok, stream} = open(rig, route(rig, topic, 0, :a), topic)
  reshard = Task.async(fn -> grow(rig) && Process.sleep(2_000) end)

  answers =
    Stream.repeatedly(fn -> Process.sleep(20) && append(stream, "r") end)
    |> Enum.take_while(fn _ -> Process.alive?(reshard.pid) end)

  Task.await(reshard)
  # `unknown_stream` follows a `moved`, after which a client would have opened a new stream.
  transient = ~w(moved stale_routes not_primary sealed migrating not_owner metadata_unavailable unknown_stream)
  assert Enum.uniq(for {:error, reason} <- answers, reason not in transient, do: reason) == []
end
