defmodule Malachi.Recorder.Call do
  @moduledoc "A call of a frontend as an event."

  alias Malachi.Recorder.{Stamp, Term}

  @arguments %{
    produce: ~w(topic records),
    produce_plan: ~w(topic records),
    adopt_offsets: ~w(range segment last),
    forget_sealed: ~w(range segment end_offset),
    request_rolls: ~w(segments),
    fences_to_send: ~w(now retry_after),
    forget_fence: ~w(roll),
    active_roll: ~w(range),
    due_rolls: [],
    awaiting_fence?: ~w(range segment now window),
    range_awaiting_fence: ~w(topic now window),
    record_fence: ~w(roll end_offset byte_size sealed_at),
    record_seal: ~w(roll end_offset byte_size sealed_at),
    take_journal: [],
    put_cache: ~w(view unreachable),
    replay_journal: ~w(commands),
    drop_stale_active_segments: [],
    seed_range_state: ~w(range next_offset min_seq),
    seed_unrecovered_range: ~w(range min_seq),
    unrecovered?: ~w(range),
    read: ~w(range offset max),
    read_consume: ~w(range cursor max),
    stream_history: ~w(range cursor max),
    read_history: ~w(range)
  }

  @options ~w(brokers replication_factor segment_max_bytes spread_by broker_attributes min_domains
              placement_policy)a

  @doc "The functions that can be recorded."
  def functions, do: Map.keys(@arguments)

  @doc "Make a call while its effects are noted; its result, and what telemetry is told."
  def make(function, broker, args) when is_map_key(@arguments, function) do
    Process.put(__MODULE__, [])
    time = System.os_time(:millisecond)
    watched = %{broker | command_fun: watched(broker.command_fun)}
    result = apply(Malachi.Broker, function, [watched | Enum.map(args, &watched/1)])
    own = &%{&1 | command_fun: broker.command_fun}

    {result, later, reply} =
      case result do
        %Malachi.Broker{} -> {own.(result), result, :ok}
        {%Malachi.Broker{} = later, reply} -> {{own.(later), reply}, later, reply}
        {reply, %Malachi.Broker{} = later} -> {{reply, own.(later)}, later, reply}
        reply -> {reply, broker, reply}
      end

    effects = Enum.reverse(Process.delete(__MODULE__))
    told = %{function: function, args: args, reply: reply, effects: effects, time: time}
    {result, Map.merge(told, %{before: broker, after: later, incarnation: inspect(self())})}
  end

  defp watched(command) when is_function(command, 3) do
    fn view, topic, request ->
      {view, reply} = command.(view, topic, request)
      {view, noted(:command, request, reply)}
    end
  end

  defp watched(read) when is_function(read, 4),
    do: &noted(:read, %{primary: &1, segment: &2, offset: &3, max: &4}, read.(&1, &2, &3, &4))

  defp watched(replicate) when is_function(replicate, 5),
    do: &replicated(replicate, [&1, &2, &3, &4, &5])

  defp watched(replicate) when is_function(replicate, 6),
    do: &replicated(replicate, [&1, &2, &3, &4, &5, &6])

  defp watched(other), do: other

  defp replicated(replicate, [primary, id, replicas, base, records | _format] = args) do
    request = %{primary: primary, segment: id, replica_set: replicas, base_offset: base}
    noted(:replicate, Map.put(request, :records, records), apply(replicate, args))
  end

  defp noted(kind, request, reply) do
    Process.put(__MODULE__, [
      %{kind: kind, request: request, reply: reply} | Process.get(__MODULE__)
    ])

    reply
  end

  @doc "The event of a call."
  def event(%{function: function} = data, options) do
    args =
      for {name, value} <- Enum.zip(@arguments[function], data.args), name != "view", into: %{} do
        {name, argument(name, value)}
      end

    data
    |> Map.take([:node, :index, :time, :until, :incarnation, :reply, :effects])
    |> Map.put_new(:until, System.os_time(:millisecond))
    |> Map.put(:args, args)
    |> Map.update!(:reply, &if(function == :take_journal, do: Term.journal(&1), else: &1))
    |> Map.update!(:effects, &Enum.map(&1, fn effect -> with_learned(effect) end))
    |> Map.merge(Stamp.both(data, args))
    |> Map.put(:event, String.trim_trailing("#{function}", "?"))
    |> Term.of(options)
    |> Map.update!(:args, &Map.new/1)
    |> Map.merge(placing(data))
    |> Map.merge(high_water_mark(data))
  end

  # Since v0.30.0, the refusal of a registration names the segments that its sender may lack.
  defp with_learned(%{reply: {:error, {:range_ahead, _reason, segments}}} = effect),
    do: Map.put(effect, :learned, Term.learned(segments))

  defp with_learned(effect), do: effect

  defp high_water_mark(%{function: :read_consume, args: [range | _], before: %{durable: marks}}),
    do: %{durable: Map.get(marks, range, 0)}

  defp high_water_mark(_data), do: %{}

  # A produce that registers a segment or fails tells the options of placement. The checker can
  # rank only brokers whose names are atoms.
  defp placing(%{function: function, effects: effects, before: broker, reply: reply}) do
    places? = Enum.any?(effects, &(&1.kind == :command)) or match?({:error, _}, reply)
    named? = Enum.all?(broker.brokers, &is_atom/1)

    if function in [:produce, :produce_plan] and places? and named?,
      do: %{options: Map.take(broker, @options)},
      else: %{}
  end

  defp argument("segments", listed),
    do: Enum.map(listed, &Map.take(&1, [:id, :range_id, :replica_set, :start_offset, :state]))

  defp argument("commands", entries), do: Term.journal(entries)
  defp argument("byte_size", %{logical: bytes}), do: bytes
  defp argument("roll", roll), do: Map.put_new(roll, :fence_sent_at, nil)
  defp argument(_name, value), do: value
end

defmodule Malachi.Recorder.Stamp do
  @moduledoc """
  The state before and after a call, of the ranges that the call concerns.

  A state is a broker, or a map with its fields that has `view` and the function `unrecovered?`.
  """

  @nothing %{
    counter: nil,
    sequence: nil,
    head: nil,
    roll: nil,
    fence: nil,
    unrecovered: false
  }

  @doc "A stamp of everything that a vnode lists."
  def whole(view) do
    listed = by_range(view)

    ranges =
      for {range, _} <- Enum.sort(view.ranges) do
        ids = Enum.map(listed[range] || [], & &1.id)
        Map.merge(@nothing, viewed(view, range, ids))
      end

    %{ranges: ranges, topics: for({name, _} <- view.topics, do: topic(view, name, true))}
  end

  @doc "Both stamps."
  def both(data, args) do
    brokers = [data.before, data.after]
    views = Enum.map(brokers, &view/1)
    lists = views |> Enum.dedup() |> Enum.map(&by_range/1)
    named = ids([args, data.reply, data.effects])
    ranges = ranges(data, args, views, named)
    topics = topics(args, ranges)
    positions? = data.function in [:put_cache, :replay_journal]
    offset = with {_source, at} <- args["cursor"] || args["offset"], do: at

    shown =
      for range <- ranges do
        held = for one <- brokers, do: [one.segments[range], one.rolling[range]]
        near = &segments(&1[range] || [], range, ids(held) ++ named, offset)
        {range, Enum.flat_map(lists, near)}
      end

    [before, later] =
      for {broker, view} <- Enum.zip(brokers, views) do
        %{
          ranges: for({range, ids} <- shown, do: range(broker, view, range, ids)),
          topics: for(name <- topics, do: topic(view, name, positions?)),
          journal: broker.journal && length(Malachi.Recorder.Term.journal(broker.journal))
        }
      end

    if later == before, do: %{before: before}, else: %{before: before, after: later}
  end

  defp view(%{view: view}), do: view
  defp view(broker), do: Malachi.Broker.metadata(broker)

  defp unrecovered?(%{unrecovered?: unrecovered?}, range), do: unrecovered?.(range)
  defp unrecovered?(broker, range), do: Malachi.Broker.unrecovered?(broker, range)

  defp by_range(view), do: Enum.group_by(Map.values(view.segments), &elem(&1.id, 0))

  defp ranges(%{function: function, before: broker} = data, args, views, named) do
    own = Enum.map(named, fn id -> with {{_, _} = range, _} <- id, do: range end)
    held = Enum.flat_map([broker.segments, broker.rolling, broker.fencing], &Map.keys/1)
    active = for view <- views, {id, %{state: :active}} <- view.ranges, do: id

    more =
      cond do
        function in [:put_cache, :replay_journal] -> active
        function in [:fences_to_send, :due_rolls, :range_awaiting_fence] -> held
        function == :drop_stale_active_segments -> held
        function in [:read_consume, :stream_history, :read_history] -> ancestors(views, own)
        match?({:error, _}, data.reply) -> Enum.filter(active, &(elem(&1, 0) == args["topic"]))
        true -> []
      end

    Enum.sort(Enum.uniq(own ++ more))
  end

  defp ancestors([view | _], ranges),
    do: for({_, block} <- Map.take(view.ranges, ranges), parent <- block.parents, do: parent)

  defp topics(args, ranges) do
    commanded = for one <- args["commands"] || [], name <- Tuple.to_list(one), do: name
    listed = List.wrap(args["topic"]) ++ Enum.map(ranges, &elem(&1, 0))
    Enum.uniq(listed ++ Enum.filter(commanded, &is_binary/1))
  end

  defp ids({topic, seq} = range) when is_binary(topic) and is_integer(seq), do: [range]
  defp ids({{topic, _}, seq} = id) when is_binary(topic) and is_integer(seq), do: [id]
  defp ids(%Malachi.Log.Record{}), do: []
  defp ids(map) when is_map(map), do: ids(Map.keys(map) ++ Map.values(map))
  defp ids(tuple) when is_tuple(tuple), do: ids(Tuple.to_list(tuple))
  defp ids(list) when is_list(list), do: Enum.flat_map(list, &ids/1)
  defp ids(_other), do: []

  # Both ends and what the call names, each with its neighbours up to one that holds records.
  defp segments(listed, range, named, offset) do
    listed = Enum.sort_by(listed, &elem(&1.id, 1))
    at_ids = for {^range, _} = id <- named, do: Enum.count(listed, &(&1.id < id))
    at_offset = Enum.count(listed, &(is_integer(offset) and &1.start_offset < offset))

    in_order? =
      Enum.all?(Enum.zip(listed, Enum.drop(listed, 1)), fn {one, next} ->
        one.length != nil and one.start_offset + max(one.length, 0) <= next.start_offset
      end)

    kept =
      Enum.flat_map(Enum.uniq([0, length(listed), at_offset | at_ids]), fn at ->
        {below, above} = Enum.split(listed, at)
        near(Enum.reverse(below)) ++ Enum.take(above, 1) ++ near(Enum.drop(above, 1))
      end)

    Enum.map(if(in_order?, do: kept, else: listed), & &1.id)
  end

  defp near(segments) do
    {empty, rest} = Enum.split_while(segments, &((&1.length || 0) <= 0))
    empty ++ Enum.take(rest, 1)
  end

  defp range(broker, view, range, ids) do
    {head, roll, fence} = {broker.segments[range], broker.rolling[range], broker.fencing[range]}

    Map.merge(viewed(view, range, ids), %{
      counter: broker.offsets[range],
      sequence: broker.segment_seq[range],
      head: head && [elem(head.id, 1), head.start_offset, head.bytes, head.replica_set],
      roll:
        roll && [elem(roll.segment_id, 1), roll.start_offset, roll.primary, roll[:fence_sent_at]],
      fence: fence && [elem(fence.segment_id, 1), fence.sent_at],
      unrecovered: unrecovered?(broker, range)
    })
  end

  defp viewed(view, range, ids) do
    %{
      range: range,
      block: block(view.ranges[range], view.topics[elem(range, 0)]),
      segments:
        for {{_, seq}, one} <- Enum.sort(Map.take(view.segments, ids)) do
          [seq, one.start_offset, one.length, one.replica_set]
        end
    }
  end

  defp block(nil, _topic), do: nil

  defp block(one, topic) do
    [
      one.key_start,
      one.key_end,
      topic.keyspace_size,
      one.state,
      Enum.map(one.parents, &elem(&1, 1))
    ]
  end

  defp topic(view, name, positions?) do
    topic = view.topics[name]
    groups = for {{group, ^name}, at} <- view.committed_offsets, positions?, do: {group, at}
    shown = topic && Map.take(topic, [:keyspace_size, :state, :next_range_seq, :policy])
    migrating? = Enum.any?(view.migrating, &(&1 == name or match?({^name, _}, &1)))
    stamp = %{name: name, topic: shown, migrating: migrating?}
    if groups == [], do: stamp, else: Map.put(stamp, :committed, Map.new(groups))
  end
end

defmodule Malachi.Recorder.Term do
  @moduledoc "Elixir's terms in the shapes of the format."

  @doc "The version of Malachi that runs, or nil."
  def version, do: with([_ | _] = chars <- Application.spec(:malachi, :vsn), do: "#{chars}")

  @doc "The entries of a journal. Since v0.30.0, not all of them are commands."
  def journal(entries) do
    Enum.flat_map(entries, fn
      {:created, command, {_topic, 0}} -> [command]
      {:created, {_, topic, bits}, {_topic, root}} -> [{:created_at, topic, bits, root}]
      {:learned, _topic, segments} -> learned(segments)
      other -> [other]
    end)
  end

  @doc "A journal entry for each segment that a refusal has named."
  def learned(segments) do
    for one <- segments do
      fields = Map.take(one, [:state, :start_offset, :length, :replica_set])
      fields = Map.merge(fields, %{byte_size: nil, sealed_at: nil})
      {:learn_segment, one.range_id, one.id, one.replica_set, one.start_offset, fields}
    end
  end

  def of(%Malachi.Log.Record{} = record, options) do
    hash = :erlang.phash2(record.key, 4_294_967_296)
    known = %{hash: hash, size: Malachi.Log.Record.encoded_size(record), offset: record.offset}
    if options[:values], do: Map.merge(known, Map.take(record, [:key, :value])), else: known
  end

  def of({:range_ahead, reason, _segments}, options), do: of(reason, options)

  def of({word, one}, options) when word in [:ok, :error], do: %{word => of(one, options)}

  # These commands have gained fields that no check needs, such as formats and stored sizes.
  def of({:commit_offset, group, topic, positions, _generation}, options),
    do: of({:commit_offset, group, topic, positions}, options)

  def of(long, options) when elem(long, 0) == :register_segment and tuple_size(long) > 5,
    do: of(Enum.take(Tuple.to_list(long), 5), options)

  def of(long, options) when elem(long, 0) == :seal_segment and tuple_size(long) > 5 do
    [_, id, length, bytes, _stored, at | _] = Tuple.to_list(long)
    of({:seal_segment, id, length, bytes, at}, options)
  end

  def of({:delete_segment, id, _cause}, options), do: of({:delete_segment, id}, options)

  def of({:bind_topic_policy, topic, name, _binding}, options),
    do: of({:bind_topic_policy, topic, name}, options)

  def of({:set_segment_replicas, id, replicas, _expected}, options),
    do: of({:set_segment_replicas, id, replicas}, options)

  def of(tuple, options) when is_tuple(tuple) do
    with [:ok | several] <- of(Tuple.to_list(tuple), options), do: %{ok: several}
  end

  def of(%_{} = struct, options), do: of(Map.from_struct(struct), options)

  # A map by id is a list of pairs.
  def of(map, options) when is_map(map) do
    if Enum.all?(Map.keys(map), &is_tuple/1),
      do: of(Enum.sort(map), options),
      else: Map.new(map, fn {key, value} -> {key, of(value, options)} end)
  end

  def of(list, options) when is_list(list), do: Enum.map(list, &of(&1, options))
  def of(other, _options), do: other
end

defmodule Malachi.Recorder.Json do
  @moduledoc "Writes JSON, so that the recorder needs no library for it."

  def of(nil), do: "null"
  def of(plain) when is_boolean(plain) or is_number(plain), do: to_string(plain)
  def of(atom) when is_atom(atom), do: of(Atom.to_string(atom))
  def of(list) when is_list(list), do: [?[, Enum.map_intersperse(list, ?,, &of/1), ?]]

  def of(map) when is_map(map),
    do: [?{, Enum.map_intersperse(map, ?,, fn {key, one} -> [of("#{key}"), ?:, of(one)] end), ?}]

  def of(text) when is_binary(text) do
    if String.valid?(text),
      do: [?", for(<<byte <- text>>, do: escaped(byte)), ?"],
      else: of(Base.encode64(text))
  end

  def of(other), do: of(inspect(other))

  defp escaped(byte) when byte < 32 or byte in [?", ?\\], do: ["\\u00", Base.encode16(<<byte>>)]
  defp escaped(byte), do: byte
end
