defmodule Malachi.Metadata.Topics do
  @moduledoc "Keeps the ranges of a new topic apart from those of every deleted one."

  alias Malachi.Broker.Signatures
  alias Malachi.Metadata

  @doc "[TDY-31, TDY-33] Applies a command. `earlier` applies one as v0.28.3 does."
  def decided(before, {:retire_topic, topic, _root}, earlier),
    do: decided(before, {:retire_topic, topic}, earlier)

  def decided(before, {:retire_topic, topic}, earlier) do
    with {metadata, :ok} <- earlier.(before, {:delete_topic, topic}) do
      others = &Map.reject(&1, fn {{_group, of}, _} -> of == topic end)
      metadata = update_in(metadata.committed_offsets, others)
      metadata = update_in(metadata.group_fences, others)
      {with_floor(metadata, topic, before.topics[topic].next_range_seq), :ok}
    end
  end

  def decided(before, {:create_topic, topic, _} = create, earlier) do
    with {metadata, {:ok, first}} <- earlier.(before, create) do
      root = {topic, range_floor(before)}
      {block, ranges} = Map.pop!(metadata.ranges, first)
      metadata = %{metadata | ranges: Map.put(ranges, root, %{block | id: root})}
      {put_in(metadata.topics[topic].next_range_seq, range_floor(before) + 1), {:ok, root}}
    end
  end

  def decided(before, {:commit_offset, group, topic, positions, _generation}, earlier) do
    with {metadata, :ok} <- earlier.(before, {:commit_offset, group, topic, positions, 0}) do
      lowest = if is_map_key(metadata.topics, topic), do: 0, else: range_floor(metadata)
      possible = &Map.filter(&1, fn {{_, number}, _} -> number >= lowest end)
      metadata = update_in(metadata.committed_offsets[{group, topic}], possible)
      {put_in(metadata.group_fences[{group, topic}], %{last_commit_at: Signatures.now()}), :ok}
    end
  end

  def decided(metadata, command, earlier), do: earlier.(metadata, command)

  @doc "[TDY-34] Puts a created topic into a view, unless the view has it or has seen it deleted."
  def follow_create(view, {:create_topic, topic, _} = create, root) do
    if (view.topics[topic][:next_range_seq] || range_floor(view)) > root do
      view
    else
      {view, _} = Metadata.apply(view, {:retire_topic, topic})
      elem(Metadata.apply(with_floor(view, topic, root), create), 0)
    end
  end

  @doc "[TDY-34] Takes a deleted topic out of a view, but not a later one of that name."
  def follow_delete(view, topic, root) do
    if Enum.any?(Map.keys(view.ranges), &match?({^topic, number} when number <= root, &1)),
      do: elem(Metadata.apply(view, {:retire_topic, topic}), 0),
      else: view
  end

  defp range_floor(metadata), do: Enum.max([0 | Map.values(metadata.next_range_seq)])

  defp with_floor(metadata, topic, floor) do
    if floor > range_floor(metadata),
      do: put_in(metadata.next_range_seq[topic], floor),
      else: metadata
  end
end
