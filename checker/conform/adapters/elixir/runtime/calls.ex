defmodule Conform.Calls do
  @moduledoc "Each call of the protocol as the function of the binding that it stands for."

  import Conform.Runtime, only: [call: 2, bound?: 2]
  alias Conform.{Binding, Effects, Given, Journal, Views, Write}
  @compile {:no_warn_undefined, Conform.Binding}

  @ok Write.variant("ok")

  # Each call has a function, its arguments after the broker, and the kind of its result.
  @documented %{
    "create_topic" => {:create_topic, ~w(topic bits), :command_reply},
    "active_range_ids" => {:active_range_ids, ~w(topic), :range_ids},
    "metadata" => {:metadata, [], :metadata},
    "produce" => {:produce, ~w(topic records replicate_fun), :placements},
    "read" => {:read, ~w(range offset max read_fun), :records},
    "produce_plan" => {:produce_plan, ~w(topic records), :plan},
    "adopt_offsets" => {:adopt_offsets, ~w(range segment last), :broker},
    "active_roll" => {:active_roll, ~w(range), :roll},
    "due_rolls" => {:due_rolls, [], :rolls},
    "request_rolls" => {:request_rolls, ~w(segments), :broker},
    "fences_to_send" => {:fences_to_send, ~w(now retry_after), :sent_rolls},
    "awaiting_fence" => {:awaiting_fence?, ~w(range segment now window), :flag},
    "range_awaiting_fence" => {:range_awaiting_fence, ~w(topic now window), :range_id},
    "forget_fence" => {:forget_fence, ~w(roll), :broker},
    "record_fence" => {:record_fence, ~w(roll end_offset byte_size sealed_at), :done},
    "record_seal" => {:record_seal, ~w(roll end_offset byte_size sealed_at), :done},
    "forget_sealed" => {:forget_sealed, ~w(range segment end_offset), :broker},
    "split_range" => {:split_range, ~w(range), :command_reply},
    "merge_ranges" => {:merge_ranges, ~w(first second), :command_reply},
    "delete_segment" => {:delete_segment, ~w(segment), :command_reply},
    "read_consume" => {:read_consume, ~w(range cursor max read_fun), :page},
    "stream_history" => {:stream_history, ~w(range cursor max read_fun), :history},
    "read_history" => {:read_history, ~w(range read_fun), :records},
    "commit_offset" => {:commit_offset, ~w(group topic positions), :command_reply},
    "committed_offsets" => {:committed_offsets, ~w(group topic), :positions},
    "apply_heal" => {:apply_heal, ~w(commands), :broker},
    "apply_heal_reply" => {:apply_heal_reply, ~w(commands), :command_reply},
    "seed_range_state" => {:seed_range_state, ~w(range next_offset min_seq), :broker},
    "seed_unrecovered_range" => {:seed_unrecovered_range, ~w(range min_seq), :broker},
    "unrecovered" => {:unrecovered?, ~w(range), :flag},
    "put_cache" => {:put_cache, ~w(view unreachable), :broker},
    "drop_stale_active_segments" => {:drop_stale_active_segments, [], :broker},
    "journal" => {:journal, [], :broker},
    "take_journal" => {:take_journal, [], :journal},
    "replay_journal" => {:replay_journal, ~w(entries), :broker},
    "bind_topic_policy" => {:bind_topic_policy, ~w(topic policy), :command_reply},
    "topic_policy_name" => {:topic_policy_name, ~w(topic), :name},
    "topics_bound_to" => {:topics_bound_to, ~w(policy), :names},
    "set_brokers" => {:set_brokers, ~w(brokers), :broker},
    "set_broker_attributes" => {:set_broker_attributes, ~w(attributes), :broker},
    "domain_violations" => {:domain_violations, [], :counts},
    "domain_violations_over" => {:domain_violations, ~w(merged_view), :counts}
  }
  # The same for today's serving path. An older checkout lacks these, which is no fault.
  @serving %{
    "stream_segment" => {:stream_segment, ~w(range), :head},
    "produce_primaries" => {:produce_primaries, ~w(topic records), :primaries},
    "stream_target" => {:stream_target, ~w(range), :target},
    "keys_in_range" => {:keys_in_range?, ~w(range records), :flag},
    "consume_start" => {:consume_start, ~w(range start), :cursor},
    "consume_ready" => {:consume_ready?, ~w(range position), :flag},
    "await_horizon" => {:await_horizon, ~w(range end_offset), :broker},
    "seed_counter" => {:seed_range_state, ~w(range next_offset min_seq), :broker},
    "seed_durable" => {:seed_durable, ~w(range end_offset), :broker},
    "has_mark" => {:durable_ranges, [], :flag}
  }
  @calls Map.merge(@documented, @serving)

  @doc "The calls whose functions the binding has."
  def ops, do: ["open" | Enum.filter(Enum.sort(Map.keys(@calls)), &offered?/1)]

  @doc "The documented calls that it lacks."
  def lacking, do: Enum.reject(Enum.sort(Map.keys(@documented)), &offered?/1)

  defp offered?(op) do
    {function, arguments, _result} = @calls[op]
    bound?(function, 1 + length(arguments))
  end

  @doc "The name of a call's function in the binding."
  def function("open"), do: :open
  def function(op), do: elem(@calls[op], 0)

  @doc "Makes a call. Returns the broker afterwards, and the reply as it goes to the wire."
  def make("open", _broker, args, effects) do
    options = [
      brokers: Given.brokers(args["brokers"]),
      replication_factor: args["replication_factor"],
      segment_max_bytes: args["segment_max_bytes"],
      spread_by: args["spread_by"],
      broker_attributes: Given.attributes(args["broker_attributes"]),
      min_domains: args["min_domains"],
      placement_policy: String.to_atom(args["placement_policy"]),
      view: Views.made(args["view"])
    ]

    options = Enum.reject(options, fn {_, value} -> value == nil end)

    case call(:open, [options, Effects.command_fun(effects), Effects.find_policy(effects)]) do
      {:ok, broker} -> {broker, @ok}
      {:error, reason} -> {nil, Write.error(reason)}
    end
  end

  def make("has_mark", broker, args, _effects),
    do: {broker, Write.flag(args["range"] in call(:durable_ranges, [broker]))}

  def make(op, broker, args, effects) do
    {function, names, kind} = @calls[op]
    arguments = for name <- names, do: argument(name, args, broker, effects)
    result(kind, as_the_server(op, function, broker, arguments), broker)
  end

  # The server raises the durable mark after an acknowledgement and after a recovery.
  defp as_the_server("produce", function, broker, arguments) do
    with {broker, {:ok, placements}} <- call(function, [broker | arguments]),
         do: {marked(broker, placements), {:ok, placements}}
  end

  defp as_the_server("adopt_offsets", function, broker, [range, _segment, last] = arguments),
    do: marked(checked(call(function, [broker | arguments]), broker), %{range => {last, last}})

  defp as_the_server("seed_range_state", function, broker, [range, offset, _] = arguments) do
    seed = &checked(call(function, [&1 | arguments]), broker)
    if bound?(:seed_durable, 3), do: recovered(broker, range, offset, seed), else: seed.(broker)
  end

  # A client's commit takes its own way, and never names `:start`.
  defp as_the_server("commit_offset", function, broker, [_group, _topic, cursors] = arguments) do
    of_client? = bound?(:commit_positions, 4) and :start not in Map.values(cursors)
    call(if(of_client?, do: :commit_positions, else: function), [broker | arguments])
  end

  defp as_the_server(_op, function, broker, arguments), do: call(function, [broker | arguments])

  defp marked(broker, placements) do
    if bound?(:mark_durable, 2),
      do: checked(call(:mark_durable, [broker, placements]), broker),
      else: broker
  end

  # While a range is unrecovered, its followers may answer a pass earlier than its primary. If that
  # gives the range a mark, the server does not ask them again (TDY-11).
  defp recovered(broker, range, offset, seed) do
    measure = &checked(call(:seed_durable, [&1, range, offset]), broker)
    has_mark? = &(range in call(:durable_ranges, [&1]))

    if call(:unrecovered?, [broker, range]) and not has_mark?.(broker) do
      early = measure.(broker)
      if has_mark?.(early), do: seed.(early), else: measure.(seed.(early))
    else
      measure.(seed.(broker))
    end
  end

  # Otherwise the next call would crash, and the checkout would get the blame.
  defp checked(%module{} = broker, %module{}), do: broker
  defp checked(other, _before), do: raise("expected a broker, got #{brief(other)}")

  defp argument("records", args, _, _), do: Given.records(args["records"])
  defp argument("cursor", args, _, _), do: Given.cursor(args["cursor"])
  defp argument("position", args, _, _), do: args["cursor"]
  defp argument("positions", args, _, _), do: Given.positions(args["positions"])
  defp argument("commands", args, _, _), do: Given.commands(args["commands"])
  defp argument("brokers", args, _, _), do: Given.brokers(args["brokers"])
  defp argument("attributes", args, _, _), do: Given.attributes(args["attributes"])
  defp argument("unreachable", args, _, _), do: Enum.map(args["unreachable"], &String.to_atom/1)
  defp argument("view", args, _, _), do: Views.made(args["view"])
  defp argument("merged_view", args, _, _), do: call(:merged_metadata, [Views.made(args["view"])])
  defp argument("replicate_fun", _, _, effects), do: Effects.replicate_fun(effects)
  defp argument("read_fun", _, _, effects), do: Effects.read_fun(effects)

  defp argument("entries", args, _, effects),
    do: Journal.given(args["commands"], effects.patterns.segment, args[:kept])

  defp argument("segments", args, _, effects),
    do: Enum.map(args["segments"], &Map.merge(effects.patterns.segment, Given.listed(&1)))

  defp argument("roll", args, broker, effects) do
    roll = Given.roll(args["roll"])
    Map.merge(own_roll(broker, roll, effects.patterns.roll), roll)
  end

  defp argument("start", %{"range" => range} = args, _, _) do
    case {args["group"], Given.cursor(args["cursor"])} do
      {nil, :start} -> :earliest
      {nil, :done} -> :latest
      {nil, cursor} -> Binding.position(range, cursor)
      {group, _cursor} -> {:committed, group}
    end
  end

  defp argument(name, args, _, _), do: args[name]

  # A roll keeps the further fields that the broker has given it.
  defp own_roll(_broker, _roll, pattern) when pattern == %{}, do: pattern

  defp own_roll(broker, %{range_id: range, segment_id: id}, pattern) do
    case Binding.part(broker, :rolling) do
      %{^range => %{segment_id: ^id} = own} -> own
      _none -> pattern
    end
  end

  # The results that have a new broker.
  defp result(:broker, broker, before), do: {checked(broker, before), @ok}

  defp result(:journal, {entries, broker}, before),
    do: {checked(broker, before), Journal.write(entries)}

  defp result(kind, {%module{} = broker, reply}, %module{}), do: {broker, reply(kind, reply)}
  defp result(kind, reply, broker), do: {broker, answer(kind, reply)}

  defp reply(:command_reply, reply), do: Write.command_reply(reply)
  defp reply(:done, :ok), do: @ok
  defp reply(:sent_rolls, rolls) when is_list(rolls), do: Write.rolls(rolls)
  defp reply(:placements, {:ok, placements}), do: ok(Write.placements(placements))
  defp reply(:primaries, {:ok, primaries}), do: ok(Write.by_range(primaries, &Write.text/1))

  defp reply(:head, {:ok, id, primary}),
    do: ok(Write.tuple([Write.segment_id(id), Write.text(primary)]))

  defp reply(:head, {:error, :range_sealed}), do: Write.error(:sealed)

  defp reply(:plan, {:ok, placements, dispatches}) do
    dispatches = Write.many(dispatches, &Write.dispatch/1)
    ok(Write.record(placements: Write.placements(placements), dispatches: dispatches))
  end

  defp reply(kind, {:error, reason}) when kind in ~w(done placements primaries head plan)a,
    do: Write.error(reason)

  defp reply(_kind, other), do: raise("it replies with a broker and #{brief(other)}")

  # The results of queries.
  defp answer(:flag, flag) when is_boolean(flag), do: Write.flag(flag)
  defp answer(:range_id, range), do: Write.option(range, &Write.range_id/1)
  defp answer(:range_ids, ranges) when is_list(ranges), do: Write.many(ranges, &Write.range_id/1)
  defp answer(:names, names) when is_list(names), do: Write.many(names, &Write.text/1)
  defp answer(:name, {:ok, name}), do: ok(Write.option(name, &Write.text/1))
  defp answer(:metadata, %{} = metadata), do: Write.metadata(metadata)
  defp answer(:roll, :none), do: Write.variant("none")
  defp answer(:roll, roll), do: Write.option(roll, &Write.roll/1)
  defp answer(:rolls, rolls) when is_list(rolls), do: Write.rolls(rolls)
  defp answer(:positions, %{} = positions), do: Write.positions(positions)
  defp answer(:cursor, {:ok, cursor}), do: ok(Write.cursor(cursor))
  defp answer(:records, {:ok, records}), do: ok(Write.records(records))
  defp answer(:records, :eof), do: Write.variant("eof")
  defp answer(:target, {:active, _segment, primary}), do: target(primary, [])
  defp answer(:target, {:retired, heirs}), do: target(nil, Enum.sort(heirs))
  defp answer(:target, :none), do: target(nil, [])
  defp answer(:counts, {:ok, counts}), do: answer(:counts, counts)

  defp answer(:counts, %{} = counts),
    do: Write.map(for {name, count} <- counts, do: {Write.text(name), Write.integer(count)})

  defp answer(:history, {:ok, records, cursor}), do: page(records, cursor, [])

  defp answer(:page, {:ok, records, cursor, skips}),
    do: page(records, cursor, skips: Write.many(skips, &Write.skip/1))

  defp answer(kind, {:error, reason}) when kind in ~w(name cursor records history page)a,
    do: Write.error(reason)

  defp answer(_kind, other), do: raise("it replies with #{brief(other)}")

  defp ok(value), do: Write.variant("ok", value)

  defp page(records, cursor, more),
    do: ok(Write.record([records: Write.records(records), cursor: Write.cursor(cursor)] ++ more))

  defp target(leader, heirs),
    do: Write.tuple([Write.option(leader, &Write.text/1), Write.many(heirs, &Write.range_id/1)])

  defp brief(value) do
    short = fn
      %module{}, _options -> "%#{inspect(module)}{}"
      other, options -> Inspect.inspect(other, options)
    end

    inspect(value, limit: 8, inspect_fun: short)
  end
end
