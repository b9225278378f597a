# Otherwise Erlang would also cut the test's own node off.
setup do: %{rig: cluster([:a, :b, :c], [], ~w(-kernel prevent_overlapping_partitions false)c)}

finding "a node that was cut off rejoins the cluster", "the connections are back at once" do
  # With a wrong cookie, no node can connect again.
  for name <- [:a, :b], do: on(rig, name, :erlang, :set_cookie, [host(rig, :c), :wrong])
  for name <- [:a, :b], do: on(rig, :c, :erlang, :disconnect_node, [host(rig, name)])

  if trigger do
    wait("the split", fn -> Enum.map(rig.names, &live_at(rig, &1)) == [[:a, :b], [:a, :b], [:c]] end)
    Process.sleep(3_000)
  end

  for name <- [:a, :b], do: on(rig, name, :erlang, :set_cookie, [host(rig, :c), Node.get_cookie()])
  for name <- [:a, :b], do: wait("the network", fn -> on(rig, :c, Node, :connect, [host(rig, name)]) end)

  Process.sleep(20_000)
  assert Enum.map(rig.names, &live_at(rig, &1)) == List.duplicate(rig.names, 3)
end
