defmodule MalachiModel.Tracer.Calls do
  @moduledoc "Chooses the functions to trace, and turns their trace messages into events."

  alias Malachi.Broker
  alias Malachi.Broker.{ConsumePage, StoredRead}
  alias Malachi.Cluster.{DSRSM, MetadataMachine, ReplicatedMetadata, ReplicationServer}
  alias MalachiModel.Tracer.{Call, Stamp, Term}

  @frontend_kinds ~w(produce read seal roll refresh recover)

  # These read from a snapshot of the frontend, in any process. They are logged as `read_consume`.
  @readers [:read_consume_view, :read_consume_positioned]

  # These have no event, and make changes that no unlogged call of the specification explains. When
  # one changes a frontend, a new incarnation begins.
  @unspecified [:stream_segment, :produce_primaries, :delete_topic]

  # Since v0.30.0, a connection reads its pages with the first, and not through `@readers`.
  @logged [{ConsumePage, [:read]}, {MetadataMachine, [:apply]}]

  # The functions that a frontend is given for its effects end in these.
  @effects [
    {ReplicationServer, [:replicate, :append, :read]},
    {StoredRead, [:read_segment]},
    {ReplicatedMetadata, [:apply_command]},
    {DSRSM, [:command]}
  ]

  @replayed [:topics, :ranges, :segments, :migrating]

  @returns [{:exception_trace}]
  @always [{:_, [], @returns}]

  # A server seeds every range each second, and each traced call copies the whole view twice. So
  # seeds that bring nothing new are traced for only as many ranges as keep a round to about this
  # many segments. If such a seed does change the frontend, the range's next stamp shows that.
  @segments_per_round 15_000

  @doc "Sets the trace patterns. Returns the kinds of which every event will be seen."
  def attach(session, broker) do
    frontend = {Broker, Call.functions() ++ @readers ++ @unspecified}
    quiet = quiet_ranges(broker)

    for {module, names} <- [frontend | @logged] ++ @effects,
        Code.ensure_loaded?(module),
        {name, arity} <- module.module_info(:exports),
        name in names,
        skipped = untraced({name, arity}, broker, quiet),
        do: :trace.function(session, {module, name, arity}, skipped ++ @always, [:global])

    # A control plane that the frontend holds in its memory has no replicated log.
    replicated? =
      broker.command_fun != (&DSRSM.command/3) and Code.ensure_loaded?(MetadataMachine)

    commands = if replicated?, do: ["command"], else: []
    stores = if Code.ensure_loaded?(ReplicationServer), do: attach_store(session), else: []
    @frontend_kinds ++ commands ++ stores
  end

  defp quiet_ranges(broker) do
    traced = div(@segments_per_round, map_size(Broker.metadata(broker).segments) + 1)
    broker.offsets |> Enum.sort() |> Enum.drop(max(traced, 1)) |> Map.new()
  end

  # Returns match clauses for the calls that are not traced. $1 is the frontend, and $2 the range.
  defp untraced({:seed_range_state, 4}, broker, quiet) do
    known = [at_least(:offsets, :"$3"), at_least(:segment_seq, :"$4"), recovered(broker)]
    silent([:"$3", :"$4"], quiet, known)
  end

  defp untraced({:seed_unrecovered_range, 3}, _broker, quiet),
    do: silent([:"$3"], quiet, [at_least(:offsets, 0), at_least(:segment_seq, :"$3")])

  defp untraced({:unrecovered?, 2}, _broker, quiet), do: silent([], quiet, [])
  defp untraced(_function, _broker, _quiet), do: []

  defp silent(args, quiet, guards) do
    quiet? = {:is_map_key, :"$2", {:const, quiet}}
    [{[:"$1", :"$2" | args], [quiet? | guards], [{:message, false}]}]
  end

  # A missing entry fails the guard, so that call is traced.
  defp at_least(name, bound), do: {:>=, {:map_get, :"$2", field(name)}, bound}

  defp recovered(%{unrecovered: %MapSet{}}), do: lacks({:map_get, :map, field(:unrecovered)})
  defp recovered(%{unrecovered: _}), do: lacks(field(:unrecovered))
  defp recovered(_without_marks), do: true

  defp lacks(map), do: {:not, {:is_map_key, :"$2", map}}
  defp field(name), do: {:map_get, name, :"$1"}

  defp attach_store(session) do
    has? = &Keyword.has_key?(ReplicationServer.module_info(:exports), &1)
    trace = &:trace.function(session, {ReplicationServer, &1, &2}, &3, [:local])

    # A store that pipelines its appends answers them out of order with its fences.
    appends? = not has?.(:replicate_async)
    append = if appends?, do: [{:replicate, :_, :_, :_, :_, :_}], else: []
    requests = for request <- [{:delete, :_} | append], do: {[request, :_, :_], [], @returns}
    trace.(:handle_call, 3, requests)
    fences? = trace.(:seal_segment, :_, @always) > 0 or not has?.(:seal)
    for {kind, true} <- [{"append", appends?}, {"fence", fences?}], do: kind
  end

  @doc "Returns the header of the log, and the state that `take` needs."
  def begin(broker, kinds, options) do
    since = System.system_time(:millisecond)

    header = %{
      format: "malachi-events/1",
      version: Term.version(),
      kinds: kinds,
      since: since,
      skew_ms: options.skew_ms,
      vnodes: for({token, name} <- ring(broker), do: [name, token])
    }

    state = %{stacks: %{}, names: %{}, lives: %{}, indexes: %{}, incarnations: 0}
    {header, Map.merge(state, %{options: options, since: since, ring: ring(broker)})}
  end

  defp ring(broker), do: with(%{sorted: sorted} <- broker.dsrsm.ring, do: sorted)

  @doc "Returns the events that a trace message completes, and the next state."
  def take(state, {:trace_ts, pid, :call, {module, function, args}, at}) do
    call = %{module: module, function: function, args: args, time: ms(at), effects: []}
    {[], stacked(state, pid, [call | state.stacks[pid] || []])}
  end

  def take(state, {:trace_ts, pid, how, _function, result, at}) do
    case {state.stacks[pid], how} do
      {[call], :return_from} ->
        returned(stacked(state, pid, []), pid, Map.put(call, :until, ms(at)), result)

      {[call, outer | more], :return_from} ->
        # A read of stored batches is one effect, whichever requests it has needed.
        inner = if call.module == StoredRead, do: [], else: call.effects
        outer = %{outer | effects: effects(call, result) ++ inner ++ outer.effects}
        {[], stacked(state, pid, [outer | more])}

      {[_call | outer], :exception_from} ->
        {[], stacked(state, pid, outer)}
    end
  end

  defp stacked(state, pid, []), do: %{state | stacks: Map.delete(state.stacks, pid)}
  defp stacked(state, pid, stack), do: put_in(state.stacks[pid], stack)

  defp ms(at), do: div(at, 1_000_000) + System.time_offset(:millisecond)

  defp effects(%{module: StoredRead}, {:stored, []}), do: []

  defp effects(%{module: StoredRead, args: [_key, offer, copy, offset, max, _limits]}, answer) do
    reply =
      case answer do
        {:stored, batches} -> {:ok, Enum.drop_while(records_in(batches), &(&1.offset < offset))}
        {:inflated, _why, records} -> {:ok, records}
        other -> other
      end

    request = %{primary: copy, segment: offer.segment.id, offset: offset, max: fitting(max, reply)}
    [%{kind: :read, request: request, reply: reply}]
  end

  defp effects(%{module: ReplicationServer, function: :read, args: args}, reply) do
    request = Map.new(Enum.zip([:primary, :segment, :offset, :max], args))
    [%{kind: :read, request: request, reply: reply}]
  end

  defp effects(%{module: ReplicationServer, args: args}, reply) do
    request = Map.new(Enum.zip([:primary, :segment, :replica_set, :base_offset, :records], args))
    [%{kind: :replicate, request: request, reply: reply}]
  end

  defp effects(%{module: module, args: [_, _, command]}, {_view, reply})
       when module in [DSRSM, ReplicatedMetadata],
       do: [%{kind: :command, request: command, reply: reply}]

  defp effects(_call, _result), do: []

  defp records_in(batches) do
    Enum.flat_map(batches, fn batch ->
      {:ok, records} = Malachi.Log.BatchFrame.records(batch)
      records
    end)
  end

  # A stored batch is served whole, even if it has more records than were asked for.
  defp fitting(max, {:ok, records}), do: max(max, length(records))
  defp fitting(max, _failure), do: max

  defp returned(state, pid, %{module: Broker, function: function} = call, result) do
    cond do
      function in @readers -> read(state, call, result)
      function in @unspecified -> changed(state, pid, call, result)
      true -> called(state, pid, call, result)
    end
  end

  # These answer no consumer. The connection reads the page again, once it has the room for it.
  defp returned(state, _pid, %{module: ConsumePage}, {:error, {word, _size}})
       when word in [:credit, :large_batch],
       do: {[], state}

  defp returned(state, _pid, %{module: ConsumePage} = call, {:ok, page}) do
    [view, range, cursor, max | _] = call.args
    records = page.records ++ Enum.drop(records_in(page.batches), page.skip)
    args = [view, range, cursor, fitting(max, {:ok, records})]
    call = Map.merge(call, %{args: args, has_dropped?: page.dropped != []})
    read(state, call, {:ok, records, page.next, page.skips})
  end

  defp returned(state, _pid, %{module: ConsumePage} = call, error), do: read(state, call, error)

  defp returned(state, pid, %{module: MetadataMachine} = call, result) do
    {[%{index: index}, command, view], later, reply} = {call.args, elem(result, 0), elem(result, 1)}
    {name, state} = name(state, pid)
    {applied, logged} = state.indexes[name] || {nil, nil}

    # Indexes are missing at the beginning, after an election, and after a restart of the replica.
    # The first state has not changed since the tracing began.
    {snapshots, previous} =
      if applied == index - 1 do
        {[], logged}
      else
        time = if applied, do: call.time, else: state.since
        {[snapshot(view, time, index - 1)], index - 1}
      end

    entry = %{event: :command, time: call.time, index: index, previous: previous}

    # If a command that the specification lacks changes what `judge` replays, a snapshot shows how.
    entries =
      cond do
        known?(command, state.options) and known_reply?(reply, state.options) ->
          [Map.merge(entry, %{command: command, reply: reply})]

        Map.take(later, @replayed) != Map.take(view, @replayed) ->
          [snapshot(later, call.time, index)]

        true ->
          []
      end

    events = for each <- snapshots ++ entries, do: Map.put(each, :vnode, vnode(state, name))
    state = put_in(state.indexes[name], {index, if(entries == [], do: previous, else: index)})
    numbered(state, Term.of(events, []), {:log, labelled(name)}, pid)
  end

  defp returned(state, pid, %{module: ReplicationServer, function: function} = call, result)
       when function in [:handle_call, :seal_segment] do
    {name, state} = name(state, pid)
    times = Map.take(call, [:time, :until])
    events = for each <- stored(call.args, result), do: Term.of(Map.merge(each, times), [])
    numbered(state, events, {:store, if(name, do: [name, node()], else: pid)}, pid)
  end

  defp returned(state, _pid, _effect_outside_a_call, _result), do: {[], state}

  defp snapshot(view, time, index),
    do: %{event: :snapshot, time: time, index: index, state: Stamp.whole(view)}

  defp stored([{:replicate, id, _, _, records, _} | _], {:reply, reply, _}),
    do: [%{event: :append, segment: id, count: length(records), reply: reply}]

  defp stored([{:delete, id} | _], _result), do: [%{event: :drop, segment: id}]

  defp stored([_state, id | _], {{:error, _} = error, _}),
    do: [%{event: :fence, segment: id, reply: error}]

  defp stored([_state, id | _], {answer, _}) do
    [:ok, end_offset, size | dropped] = Tuple.to_list(answer)
    bytes = with %{logical: bytes} <- size, do: bytes
    cut = for count <- dropped, count > 0, do: %{event: :drop, segment: id}
    cut ++ [%{event: :fence, segment: id, reply: {:ok, end_offset, bytes}}]
  end

  defp vnode(%{ring: [{_, only}]}, _name), do: only

  defp vnode(state, name),
    do: if(List.keymember?(state.ring, name, 1), do: name, else: throw({:ended, :resharded, ""}))

  # Later versions have commands and refusals that the specification lacks. They are left out.
  defp known?(command, options), do: is_tuple(command) and elem(command, 0) in options.commands

  defp known_reply?({:error, {:range_ahead, _reason, _segments}}, _options), do: true
  defp known_reply?({:error, {word, _}}, options), do: word in options.refusals
  defp known_reply?({:error, word}, options), do: word in options.refusals
  defp known_reply?(_reply, _options), do: true

  defp called(state, pid, %{args: [before | args]} = call, result) do
    {later, reply} =
      case result do
        %Broker{} -> {result, :ok}
        {%Broker{} = later, reply} -> {later, reply}
        {reply, %Broker{} = later} -> {later, reply}
        reply -> {before, reply}
      end

    if ring(later) != state.ring, do: throw({:ended, :resharded, ""})
    {name, state} = name(state, pid)
    states = %{before: held(before, state.options), after: held(later, state.options)}
    data = call |> Map.merge(states) |> Map.merge(%{args: args, reply: reply})
    numbered(state, [event(data, state.options)], {:frontend, labelled(name)}, pid)
  end

  defp changed(state, pid, %{args: [before | _]}, result) do
    {name, state} = name(state, pid)
    changed = if match?({^before, _}, result), do: [], else: [{:frontend, labelled(name)}]
    {[], %{state | lives: Map.drop(state.lives, changed)}}
  end

  # A snapshot has the ends of the ranges, but no heads. Each read is an incarnation of its own.
  defp read(state, %{args: [view | args]} = call, result) do
    reply =
      with {:ok, page, cursor, skips} <- result,
           do: {:ok, Enum.map(page, &with({_position, record} <- &1, do: record)), cursor, skips}

    listed = %{
      ranges: view.ranges,
      segments: for({_, some} <- view.segments, one <- some, into: %{}, do: {one.id, one}),
      topics: Map.new(view.ranges, fn {{topic, _}, one} -> {topic, one} end),
      committed_offsets: %{},
      migrating: []
    }

    held =
      Map.merge(blank(), %{
        view: listed,
        offsets: view.ends,
        horizon_pending: view.horizon_pending,
        unrecovered?: &(&1 in view.unrecovered)
      })

    data = %{function: :read_consume, args: args, reply: reply, before: held, after: held}
    event = event(Map.merge(call, data), state.options)
    # Of a topic, a snapshot shows only the size of its keyspace, which each range has too.
    event = Map.replace_lazy(event, :before, &Map.delete(&1, :topics))
    numbered(state, [event], {:frontend, labelled("readers")}, make_ref())
  end

  # What a frontend holds where its version lacks a field.
  defp blank do
    maps = [:segments, :segment_seq, :rolling, :fencing, :horizon_pending]
    maps |> Map.new(&{&1, %{}}) |> Map.merge(%{journal: nil, brokers: []})
  end

  defp held(broker, options) do
    recovers? = function_exported?(Broker, :unrecovered?, 2)

    blank()
    |> Map.merge(Map.from_struct(broker))
    |> Map.update!(:journal, &(&1 && journaled(&1, options)))
    |> Map.put(:view, Broker.metadata(broker))
    |> Map.put(:unrecovered?, &(recovers? and Broker.unrecovered?(broker, &1)))
  end

  defp journaled(commands, options), do: Enum.filter(Term.journal(commands), &known?(&1, options))

  defp event(data, options) do
    call = specified(%{data | effects: Enum.reverse(data.effects)}, options)
    event = Call.event(call, values: options.values)

    cond do
      data[:has_dropped?] -> Map.drop(event, [:args, :before, :after])
      unspecified?(data, options) -> Map.drop(event, [:before, :after])
      true -> event
    end
  end

  # Returns a call with the signature that the specification has.
  defp specified(%{function: :read_consume, reply: {:ok, records, cursor}} = data, _options),
    do: %{data | reply: {:ok, records, cursor, []}}

  defp specified(%{function: :put_cache, args: [view]} = data, _options),
    do: %{data | args: [view, []]}

  defp specified(%{function: :take_journal} = data, options),
    do: %{data | reply: journaled(data.reply, options)}

  defp specified(%{function: :replay_journal, args: [commands]} = data, options),
    do: %{data | args: [journaled(commands, options)], effects: []}

  defp specified(data, _options), do: data

  # The specification has no purges, lost offsets, pending horizons or retired topics. Without
  # stamps such a call is not judged. Without arguments, the records that a TTL has taken out of a
  # page do not count as omitted either.
  defp unspecified?(%{function: :read_consume, reply: {:ok, _, _, skips}}, _options),
    do: Enum.any?(skips, &(Map.get(&1, :cause, :expired) != :expired))

  defp unspecified?(%{function: :read_consume, reply: {:error, _}} = data, _options),
    do: Enum.any?(data.before.horizon_pending, &(&1 in [hd(data.args), {hd(data.args), true}]))

  defp unspecified?(%{function: :replay_journal, args: [entries]}, options) do
    of_groups? = &(elem(&1, 0) in [:open_group, :opened])
    not Enum.all?(Term.journal(entries), &(known?(&1, options) or of_groups?.(&1)))
  end

  defp unspecified?(_data, _options), do: false

  defp name(state, pid) do
    case state.names[pid] || Process.info(pid, :registered_name) do
      {:registered_name, name} = found when is_atom(name) ->
        {name, put_in(state.names[pid], found)}

      _unregistered ->
        {nil, state}
    end
  end

  defp labelled(name), do: "#{node()}/#{String.trim_leading("#{name || :unnamed}", "Elixir.")}"

  # An incarnation lasts as long as the events of a name and a role come from the same process.
  defp numbered(state, events, {_role, name} = key, process) do
    {incarnation, last, state} =
      case state.lives[key] do
        {^process, incarnation, last} -> {incarnation, last, state}
        _ -> {"#{state.since}.#{state.incarnations}", 0, update_in(state.incarnations, &(&1 + 1))}
      end

    events =
      for {event, n} <- Enum.with_index(events, last + 1),
          do: Map.merge(event, %{node: name, incarnation: incarnation, n: n})

    {events, put_in(state.lives[key], {process, incarnation, last + length(events)})}
  end
end
