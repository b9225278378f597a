defmodule Malachi.Release do
  @moduledoc """
  How v0.30.0 differs, written from the rules TDY-25 to TDY-34.

  The files of `malachi/`, `today/`, `production/` and this folder, copied in that order, behave as
  the broker of that release.
  """

  alias Malachi.Broker.{Control, Opening}
  alias Malachi.Cluster.DSRSM
  alias Malachi.Metadata.{Races, Topics}

  def v0_30_0?, do: true

  @doc "[TDY-28] Notes how many replicas a segment has while all configured brokers are alive."
  def opened(broker),
    do: %{broker | full_set: min(broker.replication_factor, length(Enum.uniq(broker.brokers)))}

  @doc "Counts a roll's fences. The count has no bound, so a digest has to leave it out."
  def sent(roll), do: Map.update(roll, :fence_sends, 1, &(&1 + 1))

  @doc "[TDY-26, TDY-34] Returns the journal's entry for a command that has changed the view."
  def journaled({:create_topic, _, _} = create, {:ok, root}), do: {:created, create, root}

  def journaled({:retire_topic, topic, root}, _reply), do: {:retired, topic, root}

  def journaled(register, {:error, {:range_ahead, _, segments}}),
    do: {:learned, elem(elem(register, 1), 0), segments}

  def journaled(command, _reply), do: command

  def register(broker, range, _earlier), do: Opening.register(broker, range)

  @doc "[TDY-26, TDY-31, TDY-34] Returns the broker after one entry of a journal."
  def replayed(broker, {:learned, topic, segments}, _earlier),
    do: in_view(broker, topic, &Races.learn(&1, segments))

  def replayed(broker, {:created, {_, topic, _} = create, {_, root}}, _earlier),
    do: in_view(broker, topic, &Topics.follow_create(&1, create, root))

  def replayed(broker, {:retired, topic, root}, _earlier),
    do: in_view(broker, topic, &Topics.follow_delete(&1, topic, root))

  def replayed(broker, {:commit_offset, group, topic, positions, _} = commit, earlier) do
    held = Control.committed_offsets(broker, group, topic)
    # The atom `:start` sorts below every cursor.
    known? = fn {range, at} -> is_map_key(held, range) and held[range] >= at end
    if Enum.all?(positions, known?), do: broker, else: earlier.(broker, commit)
  end

  def replayed(broker, command, earlier), do: earlier.(broker, command)

  defp in_view(broker, topic, change) do
    {dsrsm, _reply} = DSRSM.update_vnode(broker.dsrsm, topic, &{change.(&1), :ok})
    %{broker | dsrsm: dsrsm}
  end

  @doc "[TDY-25, TDY-33] Applies a command to the control plane, or to a view."
  def decided(metadata, {:register_segment, range, id, replicas, start, _format, _by}, earlier) do
    plain = {:register_segment, range, id, replicas, start}
    {metadata, reply} = earlier.(metadata, plain)
    {metadata, Races.with_segments_ahead(metadata, plain, reply)}
  end

  def decided(metadata, command, earlier), do: Topics.decided(metadata, command, earlier)

  @doc "[TDY-25, TDY-30, TDY-34] Returns a view after the log's reply to a command."
  def followed(metadata, command, reply, earlier) do
    case {elem(command, 0), reply} do
      {_, {:error, :migrating}} -> metadata
      {:register_segment, {:error, {:range_ahead, _, ahead}}} -> Races.learn(metadata, ahead)
      {:register_segment, {:error, _}} -> metadata
      {:create_topic, {:ok, {_, root}}} -> Topics.follow_create(metadata, command, root)
      _ -> earlier.()
    end
  end
end
