defmodule Malachi.Broker.Choices do
  @moduledoc """
  What the broker in production does otherwise than the documented one, and its faults.

  Compiled over the modules of `malachi/`, it makes them behave as that broker.
  """

  alias Malachi.Metadata

  # Free: how marks are held.
  def unrecovered, do: %{}
  def unrecovered(marks, range), do: Map.put(marks, range, true)
  def recovered(marks, range), do: Map.delete(marks, range)
  def unrecovered?(marks, range), do: is_map_key(marks, range)

  # Faulty: an ancestor whose end is not recovered is passed.
  def waits_for_ancestor?(_marks, _range), do: false

  # Faulty: a segment without replicas raises.
  def primary(replicas), do: {:ok, hd(replicas)}

  # Free: a head stays where it was when its move was refused.
  def moved?(reply), do: reply == :ok

  # Faulty: a segment that is gone stays owed while the view shows it as active.
  def gone?(listed), do: listed == nil

  # Free, as the documented type has no 0: a store is asked for no records.
  def least, do: 0

  # Faulty: an empty segment behind a hole is read, and what lies behind it is not.
  def readable(segments), do: segments

  # Free: a store is asked for a whole page, or for what is known to be there if that is less; what
  # is too much is cut, and an end before the known one is believed once every replica answers it.
  def fetch(segment, from, %{wanted: wanted, page: page, known: known}, read) do
    {:ok, primary} = primary(segment.replica_set)
    asked = page |> min(Metadata.stored(segment, from)) |> min(max(known - from, 0))
    replicas = if asked > 0 and from < known, do: segment.replica_set, else: [primary]

    Enum.reduce_while(replicas, :eof, fn replica, _ ->
      case read.(replica, segment.id, from, asked) do
        {:ok, [_ | _] = records} -> {:halt, {:ok, Enum.take(records, wanted)}}
        {:error, _} = failed -> {:halt, failed}
        nothing -> {:cont, nothing}
      end
    end)
  end

  # Free: the expired start of an ancestor is listed, even if none of its records was read.
  def below(_earliest, []), do: 0
  def below(earliest, _held), do: earliest

  # Faulty: the 0 of an unrecovered ancestor counts as its end, so no unknown loss is told there.
  def end_known?(offsets, _marks, range), do: is_map_key(offsets, range)
end
