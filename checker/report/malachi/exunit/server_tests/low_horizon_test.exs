defmodule Malachi.LowHorizonTest do
  use ExUnit.Case, async: false

  alias Malachi.Broker
  alias Malachi.BrokerServer
  alias Malachi.Cluster.{MetadataServer, ReplicationServer}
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

  test "a restart while one follower is down and one is behind hides no record", context do
    stores = for name <- [:primary, :silent, :behind], do: start_store(context, name)
    [primary, silent, behind] = stores
    command(context, {:register_segment, @range, {@range, 0}, stores, 0})
    write(primary, {@range, 0}, ["first", "second"])
    write(silent, {@range, 0}, ["first", "second"])
    write(behind, {@range, 0}, ["first"])

    stop_supervised!(:silent)
    server = start_node(context, stores)
    start_store(context, :silent)
    :ok = BrokerServer.reconcile_now(server)

    assert fetch(server, :earliest) == ["first", "second"]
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

  defp fetch(server, start) do
    {:ok, position, view, _reporter} = BrokerServer.fetch_range(server, @range, start, 0)

    {:ok, records, _next, _skips} =
      Broker.read_consume_view(view, @range, position, 10, &ReplicationServer.read/4)

    Enum.map(records, & &1.value)
  end
end
