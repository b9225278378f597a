defmodule Malachi.RefusedCommandTest do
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

  test "records that are acknowledged while two nodes know different brokers are all stored",
       context do
    winner = start_node(context, [start_store(context, :store1)])
    loser = start_node(context, [start_store(context, :store2)])

    {:ok, _} = produce(winner, "first")

    # A fix may refuse this produce until the node has refreshed.
    with {:error, _} <- produce(loser, "second") do
      :ok = BrokerServer.reconcile_now(loser)
      {:ok, _} = produce(loser, "second")
    end

    :ok = BrokerServer.reconcile_now(winner)
    {:ok, records} = BrokerServer.read(winner, @range, 0, 10)
    assert Enum.map(records, & &1.value) == ["first", "second"]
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

  defp produce(server, value),
    do: BrokerServer.produce(server, "events", [Record.new(value, key: "key")])
end
