# The binding between malachi-model and this checkout of Malachi. Commit it, and edit it.
#
# It has all that depends on Malachi's signatures, and makes no decision of the protocol. The rest
# of the adapter comes with malachi-model, which starts this file.
#
# If Malachi changes a signature, convert the arguments or the reply here. If it drops a function,
# delete it here. `arity/2` is the highest arity that the checkout exports, or else 0, and you may
# delete the branches for older checkouts. `malachi-model spec conformance.md` has an example.

Code.require_file(System.fetch_env!("MALACHI_CONFORM_RUNTIME"))

defmodule Conform.Binding do
  use Conform.Runtime, written_for: "0.30.0"

  alias Malachi.Broker
  alias Malachi.Cluster.{DSRSM, ReplicatedMetadata}

  ## Opening a broker

  def open(options, command_fun, find_policy) do
    policy_fun = &policy_reply(find_policy.(&1))
    {view, options} = Keyword.pop!(options, :view)
    Broker.open([dsrsm: view, command_fun: command_fun, policy_fun: policy_fun] ++ options)
  end

  def record(fields), do: struct!(Malachi.Log.Record, fields)

  # The forms in which `produce` may call back. The first that fits is used.
  def replicate_funs(replicate) do
    with_format = fn primary, segment, replicas, base, records, _format ->
      replicate.(primary, segment, replicas, base, records)
    end

    [with_format, replicate]
  end

  ## Calls

  defdelegate create_topic(broker, topic, bits), to: Broker
  defdelegate active_range_ids(broker, topic), to: Broker
  defdelegate metadata(broker), to: Broker
  defdelegate produce(broker, topic, records, replicate_fun), to: Broker
  defdelegate produce_plan(broker, topic, records), to: Broker
  defdelegate adopt_offsets(broker, range, segment, last), to: Broker
  defdelegate read(broker, range, offset, max, read_fun), to: Broker

  defdelegate active_roll(broker, range), to: Broker
  defdelegate due_rolls(broker), to: Broker
  defdelegate request_rolls(broker, segments), to: Broker
  defdelegate fences_to_send(broker, now, retry_after), to: Broker
  defdelegate awaiting_fence?(broker, range, segment, now, window), to: Broker
  defdelegate range_awaiting_fence(broker, topic, now, window), to: Broker
  defdelegate forget_fence(broker, roll), to: Broker
  defdelegate record_fence(broker, roll, end_offset, byte_size, sealed_at), to: Broker
  defdelegate record_seal(broker, roll, end_offset, byte_size, sealed_at), to: Broker
  defdelegate forget_sealed(broker, range, segment, end_offset), to: Broker

  defdelegate split_range(broker, range), to: Broker
  defdelegate merge_ranges(broker, first, second), to: Broker
  defdelegate delete_segment(broker, segment), to: Broker
  defdelegate committed_offsets(broker, group, topic), to: Broker
  defdelegate apply_heal(broker, commands), to: Broker
  defdelegate apply_heal_reply(broker, commands), to: Broker

  defdelegate seed_range_state(broker, range, next_offset, min_seq), to: Broker
  defdelegate seed_unrecovered_range(broker, range, min_seq), to: Broker
  defdelegate unrecovered?(broker, range), to: Broker
  defdelegate drop_stale_active_segments(broker), to: Broker
  defdelegate journal(broker), to: Broker
  defdelegate take_journal(broker), to: Broker
  defdelegate replay_journal(broker, entries), to: Broker

  defdelegate bind_topic_policy(broker, topic, name), to: Broker
  defdelegate topic_policy_name(broker, topic), to: Broker
  defdelegate topics_bound_to(broker, name), to: Broker
  defdelegate set_brokers(broker, brokers), to: Broker
  defdelegate set_broker_attributes(broker, attributes), to: Broker
  defdelegate domain_violations(broker), to: Broker

  ## Calls that differ between releases

  if arity(Broker, :stream_history) > 0 do
    defdelegate stream_history(broker, range, cursor, max, read_fun), to: Broker
    defdelegate read_history(broker, range, read_fun), to: Broker
  end

  if arity(Broker, :put_cache) == 2 do
    def put_cache(broker, view, _unreachable), do: Broker.put_cache(broker, view)
  else
    defdelegate put_cache(broker, view, unreachable), to: Broker
  end

  if arity(Broker, :failure_domains) > 0 do
    def domain_violations(broker, metadata),
      do: Broker.domain_violations_of(metadata, Broker.failure_domains(broker))

    defp policy_reply(policy), do: {:ok, policy}
  else
    defdelegate domain_violations(broker, metadata), to: Broker
    defp policy_reply(policy), do: policy
  end

  if arity(Broker, :stream_segment) + arity(Broker, :stream_target) > 0 do
    defdelegate stream_segment(broker, range), to: Broker
    defdelegate stream_target(broker, range), to: Broker
    defdelegate produce_primaries(broker, topic, records), to: Broker
    defdelegate keys_in_range?(broker, range, records), to: Broker
    defdelegate consume_start(broker, range, start), to: Broker
    defdelegate consume_ready?(broker, range, cursor), to: Broker
    defdelegate await_horizon(broker, range, end_offset), to: Broker
  end

  cond do
    arity(Broker, :consume_view) + arity(Broker, :mark_durable) > 0 ->
      defdelegate mark_durable(broker, placements), to: Broker
      defdelegate seed_durable(broker, range, end_offset), to: Broker
      defdelegate durable_ranges(broker), to: Broker

      def read_consume(broker, range, cursor, max, read_fun) do
        view = Broker.consume_view(broker, range)
        Broker.read_consume_view(view, range, cursor, max, read_fun)
      end

    arity(Broker, :put_cache) == 2 ->
      def read_consume(broker, range, cursor, max, read_fun) do
        with {:ok, records, cursor} <- Broker.read_consume(broker, range, cursor, max, read_fun),
             do: {:ok, records, cursor, _skips = []}
      end

    true ->
      defdelegate read_consume(broker, range, cursor, max, read_fun), to: Broker
  end

  @retires_topics arity(Broker, :delete_topic) >= 3

  # A generation that no group has passed. Each retired topic raises the lowest valid one.
  if @retires_topics do
    def generation, do: 0x1000_0000_0000
  else
    def generation, do: 0
  end

  # A client's position comes with the range that has handed it out, and is never `:start`.
  if arity(Broker, :position_lineage) > 0 do
    def position(range, cursor), do: {:position, range, cursor}

    def commit_positions(broker, group, topic, cursors) do
      positions = Map.new(cursors, fn {range, cursor} -> {range, {range, cursor}} end)
      Broker.commit_positions(broker, group, topic, positions, generation())
    end
  else
    def position(_range, cursor), do: {:position, cursor}
  end

  if arity(Broker, :commit_offset) >= 5 do
    def commit_offset(broker, group, topic, cursors),
      do: Broker.commit_offset(broker, group, topic, cursors, generation())

    def own_command({:commit_offset, group, topic, cursors}),
      do: {:commit_offset, group, topic, cursors, generation()}
  else
    defdelegate commit_offset(broker, group, topic, cursors), to: Broker
  end

  ## Commands, journal entries and refusals: from our plain forms to the checkout's own, and back

  if @retires_topics do
    def own_command({:delete_topic, topic}), do: {:retire_topic, topic}
  end

  def own_command(command), do: command

  def plain_command({:register_segment, range, segment, replicas, start, :record, _opener}),
    do: {:register_segment, range, segment, replicas, start}

  def plain_command({:commit_offset, group, topic, cursors, _generation}),
    do: {:commit_offset, group, topic, cursors}

  def plain_command({:retire_topic, topic}), do: {:delete_topic, topic}
  def plain_command(command), do: command

  if not @retires_topics do
    def own_entry({:created, command, _root}), do: command
  end

  def own_entry(entry), do: own_command(entry)
  def plain_entry(entry), do: plain_command(entry)

  # We give only the reason of a refusal. `decide` asks the checkout's Metadata for its details.
  def own_refusal({:register_segment, _, _, _, _, _format, _opener}, reason, decide)
      when reason in [:segment_exists, :segment_overlap, :active_segment_exists] do
    case decide.() do
      {:error, {:range_ahead, _reason, segments}} -> {:range_ahead, reason, segments}
      _other -> reason
    end
  end

  def own_refusal(_command, reason, _decide), do: reason

  def plain_refusal({:range_ahead, reason, _segments}), do: reason
  def plain_refusal(reason), do: reason

  ## Views of the control plane

  defdelegate single_view(), to: DSRSM, as: :single
  defdelegate empty_view(), to: DSRSM, as: :new
  defdelegate add_vnode(view, name, token), to: DSRSM
  defdelegate command(view, topic, command), to: DSRSM
  defdelegate merged_metadata(view), to: DSRSM

  if arity(ReplicatedMetadata, :apply_command) > 0 do
    defdelegate update_vnode(view, topic, function), to: DSRSM
    defdelegate apply_command(server, metadata, command), to: ReplicatedMetadata
  end

  ## The state of a broker. A part that raises here is not compared.

  def part(broker, :offsets), do: broker.offsets
  def part(broker, :heads), do: broker.segments
  def part(broker, :sequences), do: broker.segment_seq
  def part(broker, :rolling), do: broker.rolling
  def part(broker, :fencing), do: broker.fencing
  def part(broker, :unrecovered), do: broker.unrecovered
  def part(broker, :journal), do: broker.journal
  def part(broker, :vnodes), do: Map.values(broker.dsrsm.vnodes)

  def put_parts(broker, parts) do
    %{
      broker
      | offsets: parts.offsets,
        segments: parts.heads,
        segment_seq: parts.sequences,
        rolling: parts.rolling,
        fencing: parts.fencing,
        unrecovered: parts.unrecovered,
        journal: parts.journal
    }
  end

  def update_view(broker, function), do: %{broker | dsrsm: function.(broker.dsrsm)}

  ## Clocks and counters, which would keep equal brokers apart

  # A search ignores the numbers in these fields, so no reply of the broker may depend on them.
  def ignored_fields, do: [:opened_at, :view_epoch, :fence_sends]

  def put_opening_time(view, id, time) do
    for {name, %{segments: %{^id => %{opened_at: own}}}} <- view.vnodes,
        own != nil,
        reduce: view do
      view -> put_in(view.vnodes[name].segments[id].opened_at, time)
    end
  end

  def put_commit_times(view, time) do
    for {name, %{group_fences: fences}} <- view.vnodes,
        {group, %{last_commit_at: _}} <- fences,
        reduce: view do
      view -> put_in(view.vnodes[name].group_fences[group].last_commit_at, time)
    end
  end
end

# This replaces the checkout's module while the test runs, so that `apply_command` talks to us.
defmodule Malachi.Cluster.MetadataServer do
  def command(server, _command, _timeout \\ nil), do: {:ok, Conform.Log.reply(server)}
  def query(server, query, _timeout \\ nil), do: {:ok, query.(Conform.Log.metadata(server))}
end

Conform.Serve.run()
