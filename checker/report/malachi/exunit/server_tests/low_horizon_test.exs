defmodule Malachi.LowHorizonTest do
  use ExUnit.Case, async: false

  alias Malachi.Broker
  alias Malachi.BrokerServer
  alias Malachi.Cluster.{MetadataServer, ReplicationServer}
  alias Malachi.Log.Record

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
end
