defmodule Malachi.EmptyBeforeLastTest do
  use ExUnit.Case, async: false

  alias Malachi.BrokerServer
  alias Malachi.Cluster.{MetadataServer, ReplicationServer}
  alias Malachi.Log.Record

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
end
