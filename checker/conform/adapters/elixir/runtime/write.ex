defmodule Conform.Write do
  @moduledoc "Values on their way to the wire, as iodata: first the shapes, then the nouns."

  @compile {:no_warn_undefined, Conform.Binding}

  @small 0x20000000000000
  @unit ~s({"#tup":[]})
  @refusals ~w(
    invalid_topic_name already_exists invalid_keyspace_bits no_such_topic no_such_range
    active_segment_exists cannot_split different_topic range_topic_mismatch not_buddies
    segment_exists segment_overlap no_such_segment segment_active invalid_policy migrating no_vnode
    unknown_command no_brokers invalid_replication_factor no_replicas metadata_unavailable
    invalid_argument
  )a

  def integer(n) when n > -@small and n < @small, do: Integer.to_string(n)
  def integer(n), do: [~s({"#bigint":"), Integer.to_string(n), ~s("})]

  def text(atom) when is_atom(atom), do: text(Atom.to_string(atom))

  def text(text) do
    if plain?(text), do: [?", text, ?"], else: [?", for(<<c::utf8 <- text>>, do: letter(c)), ?"]
  end

  defp plain?(<<c, rest::binary>>) when c >= 32 and c != ?" and c != ?\\, do: plain?(rest)
  defp plain?(rest), do: rest == ""

  defp letter(?"), do: ~S(\")
  defp letter(?\\), do: ~S(\\)
  defp letter(c) when c < 32, do: ["\\u", String.pad_leading(Integer.to_string(c, 16), 4, "0")]
  defp letter(c), do: <<c::utf8>>

  def bytes(bytes), do: [~s({"#bytes":"), Base.encode64(bytes), ~s("})]
  def flag(true), do: "true"
  def flag(false), do: "false"
  def unit, do: @unit

  def many(values, write \\ & &1), do: [?[, Enum.intersperse(Enum.map(values, write), ?,), ?]]
  def tuple(parts), do: [~s({"#tup":), many(parts), ?}]
  def set(values, write), do: [~s({"#set":), many(values, write), ?}]

  def map(pairs),
    do: [~s({"#map":), many(pairs, fn {key, value} -> [?[, key, ?,, value, ?]] end), ?}]

  def record(fields) do
    [
      ?{,
      Enum.intersperse(for({name, value} <- fields, do: [?", "#{name}", ~s(":), value]), ?,),
      ?}
    ]
  end

  def variant(tag, value \\ @unit), do: [~s({"tag":"), tag, ~s(","value":), value, ?}]
  def option(nil, _write), do: variant("none")
  def option(value, write), do: variant("some", write.(value))

  def range_id({topic, number}), do: tuple([text(topic), integer(number)])
  def segment_id({range, number}), do: tuple([range_id(range), integer(number)])
  def brokers(names), do: many(names, &text/1)
  def by_range(found, write), do: map(for {range, it} <- found, do: {range_id(range), write.(it)})

  def log_record(record) do
    record(
      key: option(record.key, &bytes/1),
      value: bytes(record.value),
      headers: many(record.headers, fn {name, value} -> tuple([bytes(name), bytes(value)]) end),
      timestamp: integer(record.timestamp),
      offset: option(record.offset, &integer/1)
    )
  end

  def records(records), do: many(records, &log_record/1)

  def cursor(:start), do: variant("start")
  def cursor(:done), do: variant("done")
  def cursor({source, offset}), do: variant("at", tuple([integer(source), integer(offset)]))
  def positions(found), do: by_range(found, &cursor/1)

  def head(head) do
    record(
      id: segment_id(head.id),
      start_offset: integer(head.start_offset),
      bytes: integer(head.bytes),
      replica_set: brokers(head.replica_set)
    )
  end

  def roll(roll) do
    record(
      range_id: range_id(roll.range_id),
      segment_id: segment_id(roll.segment_id),
      primary: text(roll.primary),
      start_offset: integer(roll.start_offset),
      fence_sent_at: option(roll.fence_sent_at, &integer/1)
    )
  end

  def rolls(rolls), do: many(rolls, &roll/1)

  def fencing(mark) do
    record(segment_id: segment_id(mark.segment_id), sent_at: integer(mark.sent_at))
  end

  def placements(placements) do
    many(Enum.sort(placements), fn {range, {first, last}} ->
      record(range_id: range_id(range), first: integer(first), last: integer(last))
    end)
  end

  def dispatch(dispatch) do
    record(
      range_id: range_id(dispatch.range_id),
      primary: text(dispatch.primary),
      segment_id: segment_id(dispatch.segment_id),
      replica_set: brokers(dispatch.replica_set),
      base_offset: integer(dispatch.base_offset),
      records: records(dispatch.records),
      first: integer(dispatch.first),
      last: integer(dispatch.last),
      count: integer(dispatch.count)
    )
  end

  def skip(skip) do
    offsets = if skip.offsets == :unknown, do: nil, else: skip.offsets

    record(
      range_id: range_id(skip.range_id),
      source_range_id: range_id(skip.source_range_id),
      from_offset: integer(skip.from),
      offsets: option(offsets, &integer/1),
      origin: text(skip.origin),
      source: text(skip.source)
    )
  end

  def metadata(metadata) do
    migrating = members(Map.get(metadata, :migrating, []))

    record(
      topics: map(for {name, topic} <- metadata.topics, do: {text(name), topic(topic)}),
      ranges: map(for {id, range} <- metadata.ranges, do: {range_id(id), range(range)}),
      segments:
        map(for {id, segment} <- metadata.segments, do: {segment_id(id), segment(segment)}),
      committed: map(committed(metadata.committed_offsets)),
      migrating: set(migrating, &text/1)
    )
  end

  @doc "What is in a set, which may be held as a map with marks as values, or as a list."
  def members(%MapSet{} = set), do: set
  def members(map) when is_map(map), do: for({member, mark} <- map, mark, do: member)
  def members(list) when is_list(list), do: list

  # By group and topic, or by group and then by topic.
  defp committed(found) do
    for {key, value} <- found,
        {group, topic, positions} <- committed(key, value),
        do: {tuple([text(group), text(topic)]), positions(positions)}
  end

  defp committed({group, topic}, positions), do: [{group, topic, positions}]

  defp committed(group, topics),
    do: for({topic, positions} <- topics, do: {group, topic, positions})

  defp topic(topic) do
    record(
      keyspace_size: integer(topic.keyspace_size),
      state: text(topic.state),
      next_range_seq: integer(topic.next_range_seq),
      policy: option(topic[:policy], &text/1)
    )
  end

  defp range(range) do
    record(
      key_start: integer(range.key_start),
      key_end: integer(range.key_end),
      keyspace_size: integer(range.keyspace_size),
      state: text(range.state),
      parents: many(range.parents, &range_id/1)
    )
  end

  defp segment(segment) do
    moves = if (segment[:moves] || 0) > 0, do: [moves: integer(segment.moves)], else: []
    record(listed(segment) ++ moves)
  end

  defp listed(segment) do
    [
      range_id: range_id(segment.range_id),
      replica_set: brokers(segment.replica_set),
      start_offset: integer(segment.start_offset),
      state: text(segment.state),
      length: option(segment[:length], &integer/1),
      byte_size: option(segment[:byte_size], &integer/1),
      opened_at: option(segment[:opened_at], &integer/1),
      sealed_at: option(segment[:sealed_at], &integer/1)
    ]
  end

  def command({word, topic, bits}) when word == :create_topic,
    do: command(word, topic: text(topic), bits: integer(bits))

  def command({word, topic})
      when word in [:seal_topic, :delete_topic, :begin_migration, :end_migration],
      do: command(word, topic: text(topic))

  def command({:split_range = word, range}), do: command(word, range_id: range_id(range))

  def command({:merge_ranges = word, one, other}),
    do: command(word, first: range_id(one), second: range_id(other))

  def command({:register_segment = word, range, segment, replicas, start}) do
    command(word,
      range_id: range_id(range),
      segment_id: segment_id(segment),
      replica_set: brokers(replicas),
      start_offset: integer(start)
    )
  end

  def command({:seal_segment = word, segment, length, size, at}) do
    command(word,
      segment_id: segment_id(segment),
      length: integer(length),
      byte_size: integer(size),
      sealed_at: integer(at)
    )
  end

  def command({:delete_segment = word, segment}),
    do: command(word, segment_id: segment_id(segment))

  def command({:set_segment_replicas = word, segment, replicas}),
    do: command(word, segment_id: segment_id(segment), replica_set: brokers(replicas))

  def command({:set_segment_replicas, segment, replicas, expected, moves}) do
    command(:replace_segment_replicas,
      segment_id: segment_id(segment),
      replica_set: brokers(replicas),
      expected: brokers(expected),
      moves: integer(moves)
    )
  end

  def command({:commit_offset = word, group, topic, positions}),
    do: command(word, group: text(group), topic: text(topic), positions: positions(positions))

  def command({:bind_topic_policy = word, topic, name}),
    do: command(word, topic: text(topic), policy: option(name, &text/1))

  # The repair topic-versions appends a count, which the protocol does not carry.
  def command({word, topic, argument, count})
      when word in [:create_topic, :bind_topic_policy] and is_integer(count),
      do: command({word, topic, argument})

  def command(other), do: raise("`plain_command` does not translate #{inspect(other)}")

  defp command(word, fields), do: variant(Atom.to_string(word), record(fields))

  @doc "What stands for one plain entry of a journal, which is a list of commands."
  def entries({:learned, _topic, segments}) do
    for found <- segments do
      command(:learn_segment,
        range_id: range_id(found.range_id),
        segment_id: segment_id(found.id),
        replica_set: brokers(found.replica_set),
        start_offset: integer(found.start_offset),
        segment: segment(found)
      )
    end
  end

  def entries({:created, {:create_topic, topic, bits}, {_, root}}) when root > 0,
    do: [command(:created_at, topic: text(topic), bits: integer(bits), root: integer(root))]

  def entries({:created, created, _root}), do: [command(created)]
  def entries(other), do: [command(other)]

  @doc "What a command was answered."
  def command_reply(:ok), do: variant("ok")
  def command_reply({:ok, range}), do: variant("created", many([range_id(range)]))
  def command_reply({:ok, left, right}), do: variant("created", many([left, right], &range_id/1))
  def command_reply({:error, reason}), do: error(reason)
  def command_reply(other), do: variant("unexpected", text(strange(other)))

  def error(reason), do: variant("error", refusal(Conform.Binding.plain_refusal(reason)))

  defp refusal(reason) when reason in @refusals, do: variant(Atom.to_string(reason))
  defp refusal(:sealed), do: variant("range_sealed")
  defp refusal({:sealed, offset}), do: variant("sealed", integer(offset))
  defp refusal({:already_sealed, length}), do: variant("already_sealed", integer(length))
  defp refusal({:unroutable, key}), do: variant("unroutable", option(key, &bytes/1))

  defp refusal({:insufficient_domains, covered, required}) do
    fields = [covered: integer(covered), required: integer(required)]
    variant("insufficient_domains", record(fields))
  end

  defp refusal({word, answer}) when word in [:unexpected_register_reply, :unexpected_seal_reply],
    do: variant(Atom.to_string(word), text(strange(answer)))

  defp refusal(reason), do: variant("failed", text(strange(reason)))

  defp strange(answer) when is_atom(answer), do: answer
  defp strange(answer) when is_tuple(answer) and elem(answer, 0) == :ok, do: "Created"
  defp strange(answer), do: inspect(answer)
end
