defmodule Malachi.Broker.Streams do
  @moduledoc """
  The calls through which the clients of today's Malachi go. The API document has none of them.

  A consumer reads a snapshot, in which its range ends at the horizon: the offset that the broker
  knows a majority to hold, or the highest sealed edge.
  """

  alias Malachi.Broker.{Choices, Control, Producing, Reading, Replicas}
  alias Malachi.{Metadata, Repairs}

  @doc "Adopts or opens the head of a range, and returns its id and its primary."
  def stream_segment(broker, {topic, _} = range) do
    with %{state: :active} <- Control.view(broker, topic).ranges[range],
         {:ok, opened} <- Producing.with_head(broker, range) do
      {opened, {:ok, opened.segments[range].id, hd(opened.segments[range].replica_set)}}
    else
      nil -> {broker, {:error, :no_such_range}}
      %{state: :sealed} -> {broker, {:error, :range_sealed}}
      failure -> Producing.failed(broker, failure)
    end
  end

  @doc "Returns the primary of each range that some records fall into. It reserves no offsets."
  def produce_primaries(broker, topic, records) do
    with {:ok, groups} <- Producing.routed(broker, topic, records) do
      Enum.reduce_while(groups, {broker, {:ok, %{}}}, fn {range, _}, {broker, {:ok, found}} ->
        case stream_segment(broker, range) do
          {broker, {:ok, _, primary}} -> {:cont, {broker, {:ok, Map.put(found, range, primary)}}}
          failure -> {:halt, failure}
        end
      end)
    else
      refusal -> {broker, refusal}
    end
  end

  @doc "[TDY-3] Returns who leads a range, or which ranges have taken its place."
  def stream_target(broker, {topic, _} = range) do
    metadata = Control.view(broker, topic)
    active = Metadata.active_ranges_of(metadata, topic)
    head = broker.segments[range] || Control.listed_head(broker, range)

    cond do
      range not in active -> {:retired, Enum.filter(active, &(range in ancestors(broker, &1)))}
      head == nil -> :none
      true -> {:active, head.id, hd(head.replica_set)}
    end
  end

  @doc "[TDY-13] Notes that a primary has records of which no majority has spoken yet."
  def await_horizon(broker, range, found) do
    if found <= edge(broker, range),
      do: broker,
      else: update_in(broker.unmeasured, &MapSet.put(&1, range))
  end

  defp waits?(broker, range), do: range in broker.unmeasured and broker.durable[range] == nil

  @doc "[TDY-5] Whether a position lies below the horizon."
  def consume_ready?(broker, range, position), do: position < latest(broker, range)

  defp latest(broker, range), do: {length(ancestors(broker, range)), durable_end(broker, range)}

  defp ancestors(broker, {topic, _} = range),
    do: Control.view(broker, topic).ranges[range][:parents] || []

  @doc "Whether a range owns the key of each record."
  def keys_in_range?(broker, {topic, _} = range, records),
    do: match?({:ok, [{^range, _}]}, Producing.routed(broker, topic, records))

  @doc "Raises the durable marks past batches that were acknowledged."
  def mark_durable(broker, placements) do
    Enum.reduce(placements, broker, fn {range, {_, last}}, broker ->
      %{broker | durable: Producing.raise_to(broker.durable, range, last + 1)}
    end)
  end

  @doc "Raises a durable mark to the end that a majority of the replicas reported."
  def seed_durable(broker, range, offset) do
    if Choices.unrecovered?(broker.unrecovered, range),
      do: broker,
      else: mark_durable(broker, %{range => {0, min(offset, counter(broker, range)) - 1}})
  end

  @doc "Returns the ranges that have a durable mark."
  def durable_ranges(broker), do: MapSet.new(Map.keys(broker.durable))

  @doc "Returns the horizon of a range."
  def durable_end(broker, range) do
    mark = Map.get(broker.durable, range, 0)
    mark = if Repairs.on?("steady-horizon"), do: mark, else: min(mark, counter(broker, range))
    max(mark, edge(broker, range))
  end

  @doc "Returns where a consumer begins, or refuses a position beyond the end of its range."
  def consume_start(broker, {topic, _} = range, start) do
    case {Control.view(broker, topic).ranges[range], start} do
      {nil, _} ->
        {:error, :no_such_range}

      {_, start} when start in [:earliest, {:position, :start}] ->
        {:ok, {0, 0}}

      {_, :latest} ->
        if waits?(broker, range),
          do: {:error, :metadata_unavailable},
          else: {:ok, latest(broker, range)}

      {_, {:committed, group}} ->
        position = Map.get(Control.committed_offsets(broker, group, topic), range, :start)
        consume_start(broker, range, {:position, position})

      {block, {:position, {source, offset} = position}} ->
        head = Repairs.on?("refused-cursor") && Control.listed_head(broker, range)
        start = if head, do: head.start_offset, else: 0
        last = Enum.max([counter(broker, range), durable_end(broker, range), start])

        cond do
          source < length(block.parents) -> {:ok, position}
          source > length(block.parents) -> {:error, :invalid_position}
          Choices.unrecovered?(broker.unrecovered, range) -> {:error, :metadata_unavailable}
          offset <= last -> {:ok, position}
          true -> {:error, :invalid_position}
        end
    end
  end

  @doc "Returns a snapshot to read from in another process, with the fields of today's Malachi."
  def consume_view(broker, {topic, _} = range) do
    metadata = Control.view(broker, topic)
    sources = [range | ancestors(broker, range)]
    last = Replicas.horizon(durable_end(broker, range), counter(broker, range))
    broker = put_in(broker.offsets[range], last)

    %{
      broker: broker,
      ranges: Map.take(metadata.ranges, [range]),
      segments: Map.new(sources, &{&1, Metadata.segments_of(metadata, &1)}),
      ends: Map.take(broker.offsets, sources),
      unrecovered: MapSet.new(),
      horizon_pending: MapSet.new(Enum.filter(sources, &waits?(broker, &1)))
    }
  end

  @doc "Returns a page of a snapshot."
  def read_consume_view(view, range, cursor, max, read) do
    read = Replicas.bounded(read, view, range)

    if range in view.horizon_pending,
      do: {:error, :metadata_unavailable},
      else: Reading.read_consume(view.broker, range, cursor, max, read)
  end

  @doc "Returns a page of a snapshot, in which each record comes with a position."
  def read_consume_positioned(view, range, cursor, max, read) do
    with {:ok, records, {source, _} = next, skips} <-
           read_consume_view(view, range, cursor, max, read),
         do: {:ok, Enum.map(records, &{{source, &1.offset}, &1}), next, skips}
  end

  defp counter(broker, range), do: Map.get(broker.offsets, range, 0)

  defp edge(broker, {topic, _} = range),
    do: Metadata.sealed_edge(Control.view(broker, topic), range) || 0
end
