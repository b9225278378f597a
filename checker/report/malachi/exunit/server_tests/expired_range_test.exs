defmodule Malachi.ExpiredRangeTest do
  use ExUnit.Case, async: false

  alias Malachi.Broker
  alias Malachi.BrokerServer
  alias Malachi.Cluster.{MetadataServer, ReplicationServer, Retention}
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

  test "a consumer that had caught up gets what is produced after expiry and a restart",
       context do
    store = start_store(context, :store1)
    command(context, {:register_segment, @range, {@range, 0}, [store], 0})
    write(store, {@range, 0}, ["old"])
    command(context, {:seal_segment, {@range, 0}, 1, 1, 0})
    server = start_node(context, [store])
    assert fetch(server, :earliest) == ["old"]

    # This is what a retention sweep does.
    for id <- Retention.expired(BrokerServer.metadata(server), 2_000, %{max_age_ms: 1_000}) do
      :ok = BrokerServer.delete_segment(server, id)
      :ok = ReplicationServer.delete(store, id)
    end

    BrokerServer.stop(server)
    server = start_node(context, [store])
    {:ok, _} = produce(server, "new")

    assert fetch(server, {:position, {0, 1}}) == ["new"]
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

  defp produce(server, value),
    do: BrokerServer.produce(server, "events", [Record.new(value, key: "key")])

  defp fetch(server, start) do
    {:ok, position, view, _reporter} = BrokerServer.fetch_range(server, @range, start, 0)

    {:ok, records, _next, _skips} =
      Broker.read_consume_view(view, @range, position, 10, &ReplicationServer.read/4)

    Enum.map(records, & &1.value)
  end
end
