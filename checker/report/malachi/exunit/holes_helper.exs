defmodule Malachi.Holes do
  @moduledoc """
  A small cluster for the tests in this folder. `malachi-model findings --exunit` wrote it.

  Malachi's own: `Broker`, `Metadata`, `DSRSM`, `Placement`, and the path of a command through
  `ReplicatedMetadata.apply_command/3` and `MetadataServer`. A fix in these shows in the tests.

  Imitated here: `BrokerServer` (the order of its calls), the coordinators and the stores. A fix in
  these does not show. Once you have made one, add its switch to `@switches`. To try a switch
  first, run `REPAIRS=keep-latch mix test --only finding:F46`. With the setting `fixed`, a test
  whose repair is only imitated stays skipped, because its pass would say nothing about your code.

    * `recover-with-refresh`: a node recovers its ranges in the callback that installs a refresh.
    * `empty-journal`: a node empties its journal when a refresh begins to read, for `no-replay`.
    * `fence-primary`: the coordinator fences the primary of a head that has a fenced follower.
    * `keep-latch`: a store that deletes a copy remembers that it is closed, and where.
    * `write-back`: a roll copies the primary's last records to the followers before it seals.
    * `confirm-end`: so does a recovery that a replica does not answer.

  All runs in the test's process, which owns the brokers' ETS tables.
  """

  alias Malachi.Broker
  alias Malachi.Cluster.{DSRSM, MetadataServer, Placement, ReplicatedMetadata}
  alias Malachi.Log.Record

  @switches []
  @keyspace_bits 2

  defp on?(switch), do: switch in (@switches ++ String.split(System.get_env("REPAIRS", ""), ","))

  @doc """
  Starts `nodes` that know one empty topic. The first `stores` of them hold segments, and `leaders`
  are the primaries of the topic's first segments.
  """
  def start_cluster(options) do
    require_functions!()
    names = fn count -> for number <- 1..count, do: :"node#{number}" end
    stores = names.(Keyword.get(options, :stores, 1))
    topic = topic_led_by(Keyword.get(options, :leaders, []), stores)
    {:ok, log} = MetadataServer.start(:"holes_#{System.unique_integer([:positive])}")
    ExUnit.Callbacks.on_exit(fn -> delete_log(log) end)
    {:ok, {:ok, _root}} = MetadataServer.command(log, {:create_topic, topic, @keyspace_bits})

    cluster = :ets.new(:cluster, [])
    :ets.insert(cluster, log: log, topic: topic, nodes: names.(options[:nodes]), stores: stores)
    :ets.insert(cluster, replicas: Keyword.get(options, :replicas, 1), copies: %{}, down: [])
    :ets.insert(cluster, acknowledged: [], delivered: [], skips: [], cursors: %{})
    :ets.insert(cluster, confirmed: nil, moved?: false, slow: nil, late: [])
    Enum.each(get(cluster, :nodes), &restart(cluster, &1))
    cluster
  end

  # Placement hashes the segment's id, so the topic's name decides who leads, and who is next.
  defp topic_led_by(leaders, stores) do
    Enum.find(Stream.map(1..100_000, &"topic#{&1}"), fn topic ->
      Enum.all?(Enum.with_index(leaders), fn {leader, seq} ->
        Placement.place({{topic, 0}, seq}, stores, length(stores)) ==
          {:ok, [leader | stores -- [leader]]}
      end)
    end)
  end

  defp delete_log(log) do
    MetadataServer.delete(log)
  catch
    :exit, _gone_with_the_test -> :ok
  end

  ## Clients

  @doc "Appends a record. `key` is a position in the keyspace; only `reaches` get a copy."
  def produce(cluster, node, value, options \\ []) do
    position = Keyword.get(options, :key, 0)
    keys = Stream.map(1..1000, &"key#{&1}")
    key = Enum.find(keys, &(:erlang.phash2(&1, 2 ** @keyspace_bits) == position))
    records = [struct!(Record, key: key, value: value, timestamp: 0)]
    reached = Keyword.get(options, :reaches, get(cluster, :stores))

    with {:ok, leader} <- find_leader(cluster, node, records, length(get(cluster, :nodes))),
         {:ok, _, [batch]} <- call(cluster, leader, :produce_plan, [topic(cluster), records]) do
      case replicate(cluster, batch, reached) do
        {:ok, last} ->
          call(cluster, leader, :adopt_offsets, [batch.range_id, batch.segment_id, last])
          call(cluster, leader, :mark_durable, [%{batch.range_id => {last, last}}])
          update(cluster, :acknowledged, &(&1 ++ [value]))

        {:error, {:sealed, edge}} = refusal ->
          call(cluster, leader, :forget_sealed, [batch.range_id, batch.segment_id, edge])
          refusal

        failure ->
          failure
      end
    end
  end

  @doc "Appends a record. If that fails, it tries once more after the timers have run."
  def produce_with_retry(cluster, node, value, options \\ []) do
    with {:error, _} <- produce(cluster, node, value, options) do
      seal_fenced_heads(cluster, node)
      settle(cluster)
      produce(cluster, node, value, options)
    end
  end

  # A node takes an append only if it leads the head by its own view. Otherwise it redirects.
  defp find_leader(_cluster, _node, _records, 0), do: {:error, :not_primary}

  defp find_leader(cluster, node, records, tries) do
    with {:ok, primaries} <- call(cluster, node, :produce_primaries, [topic(cluster), records]) do
      case Map.values(primaries) do
        [^node] -> {:ok, node}
        [other] -> find_leader(cluster, other, records, tries - 1)
      end
    end
  end

  @doc "Lets the consumer read each range until a page is empty. After an error it tries again."
  def consume(cluster, node) do
    with {:error, _} <- consume_at(cluster, [node], []) do
      settle(cluster)
      consume_at(cluster, [node], [])
    end
  end

  # A node serves a range if it leads the head, or if its view shows none.
  defp consume_at(_cluster, [], _asked), do: :ok

  defp consume_at(cluster, [node | others], asked) do
    broker = get(cluster, node)
    ranges = Broker.active_range_ids(broker, topic(cluster))
    {own, foreign} = Enum.split_with(ranges, &(leader(broker, &1) in [nil, node]))
    next = Enum.uniq(others ++ Enum.map(foreign, &leader(broker, &1))) -- asked

    with nil <- Enum.find(Enum.map(own, &read_range(cluster, broker, &1)), &(&1 != :ok)),
         do: consume_at(cluster, next, [node | asked])
  end

  defp leader(broker, range) do
    case Broker.active_roll(broker, range) do
      :none -> nil
      roll -> roll.primary
    end
  end

  defp read_range(cluster, broker, range) do
    start = Map.get(get(cluster, :cursors), range, :earliest)
    read = &read_copy(cluster, &1, &2, &3, &4)

    with {:ok, cursor} <- Broker.consume_start(broker, range, start),
         view = Broker.consume_view(broker, range),
         {:ok, records, next, skips} <- Broker.read_consume_view(view, range, cursor, 100, read) do
      own =
        for record <- records, Broker.keys_in_range?(broker, range, [record]), do: record.value

      update(cluster, :delivered, &(&1 ++ own))
      update(cluster, :skips, &(&1 ++ skips))
      update(cluster, :cursors, &Map.put(&1, range, {:position, next}))
      if records == [], do: :ok, else: read_range(cluster, broker, range)
    end
  end

  @doc "Returns the acknowledged records that are kept, and that their range has not delivered."
  def undelivered(cluster), do: get(cluster, :acknowledged) -- get(cluster, :delivered)

  @doc "Returns the skips that the consumer was told of."
  def skips(cluster), do: get(cluster, :skips)

  @doc "Commits a group's position in the topic's first range."
  def commit(cluster, node, position) do
    positions = %{first_range(cluster, node) => position}

    with :ok <- call(cluster, node, :commit_offset, ["group", topic(cluster), positions, 0]),
         do: put(cluster, :confirmed, position)
  end

  @doc "Returns the position of the last commit that succeeded in this topic, or nil."
  def last_confirmed(cluster), do: get(cluster, :confirmed)

  @doc "Returns the group's position as a node answers it."
  def committed(cluster, node) do
    positions = Broker.committed_offsets(get(cluster, node), "group", topic(cluster))
    positions[first_range(cluster, node)]
  end

  defp first_range(cluster, node),
    do: Enum.min(Broker.active_range_ids(get(cluster, node), topic(cluster)))

  ## Operators

  def create_topic(cluster, node, options \\ []) do
    bits = Keyword.get(options, :bits, @keyspace_bits)
    call(cluster, node, :create_topic, [topic(cluster), bits])
  end

  def delete_topic(cluster, node) do
    # Since v0.30.0, a deletion also names the topic's first range.
    {_topic, root} = Enum.min(Map.keys(Broker.metadata(get(cluster, node)).ranges))
    more = if function_exported?(Broker, :delete_topic, 3), do: [root], else: []
    arguments = [topic(cluster) | more]
    :ok = call(cluster, node, :delete_topic, arguments)
    put(cluster, :confirmed, nil)
    for {_, segment} <- Map.keys(get(cluster, :copies)), do: delete_copies(cluster, segment)
  end

  def bind_policy(cluster, node, name),
    do: call(cluster, node, :bind_topic_policy, [topic(cluster), name])

  def policy(cluster, node) do
    with {:ok, name} <- Broker.topic_policy_name(get(cluster, node), topic(cluster)), do: name
  end

  @doc "Returns how many positions of the keyspace a node's active ranges cover."
  def keys_served(cluster, node) do
    broker = get(cluster, node)

    ranges =
      Map.take(Broker.metadata(broker).ranges, Broker.active_range_ids(broker, topic(cluster)))

    Enum.sum(for {_, range} <- ranges, do: range.key_end - range.key_start)
  end

  @doc "Splits a range in one callback: fence its head, record the seal, send the command."
  def split(cluster, node, range: seq) do
    range = {topic(cluster), seq}

    with %{} = roll <- Broker.active_roll(get(cluster, node), range) do
      edge = fence(cluster, roll.primary, roll.segment_id, roll.start_offset)
      :ok = call(cluster, node, :record_seal, [roll, edge, 1, now()])
    end

    call(cluster, node, :split_range, [range])
  end

  def set_brokers(cluster, node, brokers), do: call(cluster, node, :set_brokers, [brokers])
  def move_topic_to_new_vnode(cluster), do: put(cluster, :moved?, true)

  ## BrokerServer

  @doc "Opens a node's broker on a fresh read, over the same stores."
  def restart(cluster, node) do
    {:ok, broker} =
      Broker.open(
        brokers: get(cluster, :stores),
        replication_factor: get(cluster, :replicas),
        dsrsm: read_control_plane(cluster, []),
        command_fun: &command(cluster, &1, &2, &3),
        policy_fun: fn _ -> if function_exported?(Broker, :delete_topic, 3), do: {:ok, nil} end
      )

    put(cluster, node, Broker.journal(broker))
    recover(cluster, node)
  end

  @doc "Installs a read of the control plane, in which the vnodes in `silent` did not answer."
  def refresh(cluster, node, options \\ []) do
    silent = Keyword.get(options, :silent, [])

    if on?("empty-journal"),
      do: put(cluster, node, elem(Broker.take_journal(get(cluster, node)), 1))

    {journal, broker} = Broker.take_journal(get(cluster, node))
    put(cluster, node, broker)
    call(cluster, node, :put_cache, [read_control_plane(cluster, silent), silent])
    call(cluster, node, :replay_journal, [journal])
    call(cluster, node, :drop_stale_active_segments, [])
    if on?("recover-with-refresh"), do: recover(cluster, node)
  end

  @doc "Seeds each range of a node's view with its end: the sealed edge, or what the primary says."
  def recover(cluster, node) do
    listed = Map.values(Broker.metadata(get(cluster, node)).segments)

    for {range, segments} <- Enum.group_by(listed, & &1.range_id) do
      %{id: {_, seq}, replica_set: [primary | _]} = last = Enum.max_by(segments, & &1.id)

      cond do
        last.state == :sealed ->
          call(cluster, node, :seed_range_state, [range, last.start_offset + last.length, seq + 1])

        primary in get(cluster, :down) ->
          call(cluster, node, :seed_unrecovered_range, [range, seq + 1])

        true ->
          silent = Enum.filter(last.replica_set, &(&1 in get(cluster, :down)))
          if silent != [] and on?("confirm-end"), do: copy_tail(cluster, last)

          ends =
            for store <- last.replica_set -- silent,
                do: end_of(copy(cluster, store, last.id, last.start_offset))

          call(cluster, node, :seed_range_state, [range, hd(ends), seq + 1])
          majority_end = Enum.at(Enum.sort(ends, :desc), div(length(last.replica_set), 2))
          known? = range in Broker.durable_ranges(get(cluster, node))

          if primary == node and majority_end != nil and not known?,
            do: call(cluster, node, :seed_durable, [range, majority_end])
      end
    end
  end

  @doc "Lets both timers of a node run: the refresh, and then the recovery."
  def catch_up(cluster, node, options \\ []) do
    refresh(cluster, node, options)
    recover(cluster, node)
  end

  @doc "Lets every node catch up."
  def settle(cluster), do: Enum.each(get(cluster, :nodes), &catch_up(cluster, &1))

  ## Coordinators. A pass begins with a refresh of its node.

  @doc "Rolls the heads by age."
  def roll(cluster, node, options \\ []),
    do: finish_roll(cluster, node, start_roll(cluster, node, options))

  @doc """
  Fences the heads, and returns the answers. With several vnodes the sweep reads the vnode itself,
  so it may be `unseen` by the node.
  """
  def start_roll(cluster, node, options \\ []) do
    if options[:unseen] != true, do: refresh(cluster, node)
    call(cluster, node, :request_rolls, [segments(cluster, :active)])
    if on?("write-back"), do: Enum.each(segments(cluster, :active), &copy_tail(cluster, &1))

    for roll <- call(cluster, node, :fences_to_send, [now(), 1000]),
        do: {roll, fence(cluster, roll.primary, roll.segment_id, roll.start_offset)}
  end

  @doc "Hands the answers to the node."
  def finish_roll(cluster, node, answers) do
    for {roll, edge} <- answers, do: call(cluster, node, :record_fence, [roll, edge, 1, now()])
  end

  @doc "Lets retention remove every sealed segment."
  def expire(cluster, node) do
    refresh(cluster, node)

    for %{id: id} <- segments(cluster, :sealed),
        call(cluster, node, :delete_segment, [id]) == :ok,
        do: delete_copies(cluster, id)
  end

  @doc "Fails the heads of a primary over. Only the followers in `reaches` get the fence."
  def fail_over(cluster, node, options) do
    refresh(cluster, node)
    reached = Keyword.get(options, :reaches, get(cluster, :stores)) -- get(cluster, :down)

    for %{replica_set: [primary | followers] = replicas} = head <- segments(cluster, :active),
        primary == options[:from] do
      ends =
        for store <- followers,
            store in reached,
            do: {store, fence(cluster, store, head.id, head.start_offset)}

      with true <- length(ends) >= length(replicas) - div(length(replicas), 2),
           {longest, edge} = Enum.max_by(ends, &elem(&1, 1)),
           reply when reply != {:error, :timeout} <- seal(cluster, node, head, edge) do
        move = {:set_segment_replicas, head.id, [longest | replicas -- [longest]]}
        call(cluster, node, :apply_heal_reply, [[move]])
      end
    end
  end

  @doc "Moves each sealed segment off the stores that are down, if a live one has all of it."
  def heal(cluster, node) do
    refresh(cluster, node)
    live = get(cluster, :stores) -- get(cluster, :down)

    for %{id: id} = sealed <- segments(cluster, :sealed),
        sealed.replica_set -- live != [],
        source <- Enum.take(Enum.filter(sealed.replica_set, &(&1 in live)), 1),
        whole = copy(cluster, source, id, sealed.start_offset),
        end_of(whole) >= sealed.start_offset + sealed.length do
      {:ok, replicas} = Placement.place(id, live, get(cluster, :replicas))
      for store <- replicas -- sealed.replica_set, do: put_copy(cluster, store, id, whole)
      call(cluster, node, :apply_heal_reply, [[{:set_segment_replicas, id, replicas}]])
    end
  end

  @doc "Seals the heads whose primary is fenced."
  def seal_fenced_heads(cluster, node) do
    refresh(cluster, node)

    for %{replica_set: [primary | _] = replicas} = head <- segments(cluster, :active),
        probed = if(on?("fence-primary"), do: replicas, else: [primary]),
        Enum.any?(probed, &copy(cluster, &1, head.id, head.start_offset).fenced?),
        do: seal(cluster, node, head, fence(cluster, primary, head.id, head.start_offset))
  end

  defp seal(cluster, node, head, edge) do
    command = {:seal_segment, head.id, edge - head.start_offset, 1, now()}
    call(cluster, node, :apply_heal_reply, [[command]])
  end

  ## The control plane

  @doc "Runs a function while one kind of command times out, and returns those commands."
  def time_out(cluster, kind, function) do
    :ets.insert(cluster, slow: kind, late: [])
    function.()
    put(cluster, :slow, nil)
    get(cluster, :late)
  end

  @doc "Lets the log take commands that nobody waits for."
  def land(cluster, late), do: Enum.each(late, &MetadataServer.command(get(cluster, :log), &1))

  defp command(cluster, view, topic, command) do
    if elem(command, 0) == get(cluster, :slow) do
      update(cluster, :late, &(&1 ++ [command]))
      {view, {:error, :timeout}}
    else
      log = get(cluster, :log)
      DSRSM.update_vnode(view, topic, &ReplicatedMetadata.apply_command(log, &1, command))
    end
  end

  defp read_control_plane(cluster, silent) do
    {:ok, metadata} = MetadataServer.query(get(cluster, :log), & &1)

    if get(cluster, :moved?) do
      token = :erlang.phash2(topic(cluster), 2 ** 32)
      {:ok, view} = DSRSM.add_vnode(DSRSM.single(), :new_vnode, token)
      if :new_vnode in silent, do: view, else: put_in(view.vnodes.new_vnode, metadata)
    else
      DSRSM.single(metadata)
    end
  end

  defp segments(cluster, state) do
    {:ok, listed} = MetadataServer.query(get(cluster, :log), & &1.segments)
    for {_, %{state: ^state} = segment} <- Enum.sort(listed), do: segment
  end

  ## Stores

  def stop_store(cluster, node), do: update(cluster, :down, &[node | &1])
  def start_store(cluster, node), do: update(cluster, :down, &(&1 -- [node]))

  defp replicate(cluster, %{segment_id: id, base_offset: base} = batch, reached) do
    own = copy(cluster, batch.primary, id, base)
    records = for record <- batch.records, do: %{record | offset: end_of(own)}

    cond do
      batch.primary in get(cluster, :down) ->
        {:error, :timeout}

      own.fenced? ->
        {:error, {:sealed, end_of(own)}}

      true ->
        holders =
          for store <- batch.replica_set -- get(cluster, :down),
              store == batch.primary or store in reached,
              held = copy(cluster, store, id, base),
              not held.fenced? and end_of(held) >= end_of(own) do
            # A follower that is ahead acknowledges its own end, and compares nothing.
            if end_of(held) == end_of(own),
              do: put_copy(cluster, store, id, %{held | records: held.records ++ records})
          end

        majority? = 2 * length(holders) > length(batch.replica_set)
        if majority?, do: {:ok, end_of(own)}, else: {:error, :no_quorum}
    end
  end

  defp copy_tail(cluster, %{id: id, start_offset: base, replica_set: [primary | followers]}) do
    %{records: records} = copy(cluster, primary, id, base)

    for store <- followers -- get(cluster, :down),
        do: put_copy(cluster, store, id, %{copy(cluster, store, id, base) | records: records})
  end

  defp fence(cluster, store, id, base) do
    held = copy(cluster, store, id, base)
    put_copy(cluster, store, id, %{held | fenced?: true})
    end_of(held)
  end

  defp read_copy(cluster, store, id, offset, max) do
    held = copy(cluster, store, id, offset)

    cond do
      store in get(cluster, :down) -> {:error, :timeout}
      offset < held.base -> {:error, :out_of_range}
      offset >= end_of(held) -> :eof
      true -> {:ok, Enum.slice(held.records, offset - held.base, max)}
    end
  end

  defp delete_copies(cluster, id) do
    for {{store, ^id}, held} <- get(cluster, :copies) do
      update(cluster, :acknowledged, &(&1 -- Enum.map(held.records, fn one -> one.value end)))

      if on?("keep-latch"),
        do: put_copy(cluster, store, id, %{base: end_of(held), records: [], fenced?: true}),
        else: update(cluster, :copies, &Map.delete(&1, {store, id}))
    end
  end

  defp copy(cluster, store, id, base),
    do: Map.get(get(cluster, :copies), {store, id}, %{base: base, records: [], fenced?: false})

  defp put_copy(cluster, store, id, held),
    do: update(cluster, :copies, &Map.put(&1, {store, id}, held))

  defp end_of(held), do: held.base + length(held.records)

  ## The state of the cluster

  # Calls a function of Broker on a node, keeps the new broker, and returns the reply.
  defp call(cluster, node, function, arguments) do
    {broker, reply} =
      with %_{} = broker <- apply(Broker, function, [get(cluster, node) | arguments]),
           do: {broker, :ok}

    put(cluster, node, broker)
    reply
  end

  defp topic(cluster), do: get(cluster, :topic)
  defp now, do: System.system_time(:millisecond)
  defp get(cluster, key), do: :ets.lookup_element(cluster, key, 2)
  defp update(cluster, key, change), do: put(cluster, key, change.(get(cluster, key)))

  defp put(cluster, key, value) do
    :ets.insert(cluster, {key, value})
    :ok
  end
end
