defmodule Malachi.Metadata.Races do
  @moduledoc "What a frontend learns if another one has registered a segment first."

  alias Malachi.Metadata

  @lost [:segment_exists, :segment_overlap, :active_segment_exists]

  @doc "[TDY-25] Adds to the refusal of a registration the segments that its sender may lack."
  def with_segments_ahead(metadata, {_, range, id, _, start}, {:error, reason})
      when reason in @lost do
    ahead? = &(&1.id == id or &1.state == :active or Metadata.edge(&1) >= start)

    case Enum.filter(Metadata.segments_of(metadata, range), ahead?) do
      [] -> {:error, reason}
      ahead -> {:error, {:range_ahead, reason, ahead}}
    end
  end

  def with_segments_ahead(_metadata, _register, reply), do: reply

  @doc "[TDY-26] Returns a view with those of some segments that are new to it, or newly sealed."
  def learn(metadata, segments) do
    for segment <- segments,
        is_map_key(metadata.ranges, segment.range_id),
        metadata.segments[segment.id][:state] not in [:sealed, segment.state],
        reduce: metadata do
      view -> put_in(view.segments[segment.id], segment)
    end
  end
end
