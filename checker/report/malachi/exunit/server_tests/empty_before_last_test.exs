defmodule Malachi.EmptyBeforeLastTest do
  use ExUnit.Case, async: false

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

  test "a node that starts after an empty segment and its successor were sealed takes records",
       context do
    store = start_store(context, :store1)
    command(context, {:register_segment, @range, {@range, 0}, [store], 0})
    command(context, {:seal_segment, {@range, 0}, 0, 0, 0})
    command(context, {:register_segment, @range, {@range, 1}, [store], 0})
    write(store, {@range, 1}, ["first"])
    command(context, {:seal_segment, {@range, 1}, 1, 1, 0})

    server = start_node(context, [store])

    assert produce(server, "second") == {:ok, %{@range => {1, 1}}}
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
end
