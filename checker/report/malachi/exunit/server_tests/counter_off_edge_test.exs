defmodule Malachi.CounterOffEdgeTest do
  use ExUnit.Case, async: false

  alias Malachi.BrokerServer
  alias Malachi.Cluster.{MetadataServer, ReplicationServer}
  alias Malachi.Log.Record

  test "a node that had probed an unreplicated record takes records after the failover",
       context do
    stores = for name <- [:store1, :store2, :store3], do: start_store(context, name)
    [primary | followers] = stores
    command(context, {:register_segment, @range, {@range, 0}, stores, 0})
    write(primary, {@range, 0}, ["first", "unreplicated"])
    for follower <- followers, do: write(follower, {@range, 0}, ["first"])
    server = start_node(context, stores)

    # A failover seals the segment at the end that the followers hold.
    command(context, {:seal_segment, {@range, 0}, 1, 1, 0})
    :ok = BrokerServer.reconcile_now(server)

    assert produce(server, "second") == {:ok, %{@range => {1, 1}}}
  end
end
