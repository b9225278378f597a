defmodule Malachi.ReturningPrimaryTest do
  use ExUnit.Case, async: false

  alias Malachi.BrokerServer
  alias Malachi.Cluster.{HealCoordinator, MetadataServer, ReplicationServer}
  alias Malachi.Log.Record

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
end
