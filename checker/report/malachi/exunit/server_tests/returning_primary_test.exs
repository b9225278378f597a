defmodule Malachi.ReturningPrimaryTest do
  use ExUnit.Case, async: false

  alias Malachi.BrokerServer
  alias Malachi.Cluster.{HealCoordinator, MetadataServer, ReplicationServer}
  alias Malachi.Log.Record

  @moduletag :tmp_dir
  @range {"events", 0}

  setup do
    cluster = :"metadata_#{System.unique_integer([:positive])}"
    {:ok, log} = MetadataServer.start(cluster)
    on_exit(fn -> MetadataServer.delete(log) end)
    {:ok, {:ok, @range}} = MetadataServer.command(log, {:create_topic, "events", 4})
    %{cluster: cluster, log: log}
  end

  test "a healing pass seals an active segment whose followers are fenced", context do
    stores = for name <- [:store1, :store2, :store3], do: start_store(context, name)
    command(context, {:register_segment, @range, {@range, 0}, stores, 0})
    for store <- stores, do: write(store, {@range, 0}, ["first"])

    # A failover has fenced the followers and recorded no seal, and the primary is live again.
    for follower <- tl(stores), do: {:ok, 1, _} = ReplicationServer.seal(follower, {@range, 0}, 0)
    server = start_node(context, stores)

    {:ok, coordinator} =
      HealCoordinator.start_link(
        live_brokers: fn -> stores end,
        metadata_source: fn -> BrokerServer.metadata(server) end,
        apply_command: &BrokerServer.apply_heal(server, [&1]),
        replication_factor: 3,
        interval: 60_000
      )

    HealCoordinator.heal_now(coordinator)

    assert %{state: :sealed, length: 1} = BrokerServer.metadata(server).segments[{@range, 0}]
  end

  defp start_store(context, name) do
    options = [name: name, directory: Path.join(context.tmp_dir, "#{name}")]
    start_supervised!({ReplicationServer, options}, id: name)
    {name, node()}
  end

  # The long interval keeps the timers out of the test: only `reconcile_now` refreshes the node.
  defp start_node(context, stores) do
    {:ok, server} =
      BrokerServer.start_link(context.tmp_dir,
        brokers: stores,
        replication_factor: length(stores),
        metadata_cluster: context.cluster,
        brokers_refresh_interval: 60_000
      )

    :ok = BrokerServer.reconcile_now(server)
    server
  end

  defp command(context, command), do: {:ok, :ok} = MetadataServer.command(context.log, command)

  defp write(store, segment, values),
    do: {:ok, _} = ReplicationServer.follow(store, segment, 0, Enum.map(values, &Record.new/1))
end
