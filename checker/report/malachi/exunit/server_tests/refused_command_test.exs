defmodule Malachi.RefusedCommandTest do
  use ExUnit.Case, async: false

  alias Malachi.BrokerServer
  alias Malachi.Cluster.{MetadataServer, ReplicationServer}
  alias Malachi.Log.Record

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
end
