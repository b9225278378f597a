defmodule Malachi.ExpiredRangeTest do
  use ExUnit.Case, async: false

  alias Malachi.Broker
  alias Malachi.BrokerServer
  alias Malachi.Cluster.{MetadataServer, ReplicationServer, Retention}
  alias Malachi.Log.Record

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
end
