defmodule Conform.State do
  @moduledoc "Shows the state of a broker, and puts a broker that was just opened into a state."

  import Conform.Runtime, only: [call: 2]
  alias Conform.{Binding, Given, Journal, Write}
  @compile {:no_warn_undefined, Conform.Binding}

  @parts ~w(offsets heads sequences rolling fencing unrecovered journal view)

  @doc "The whole state of a broker, less the parts that the checkout cannot show."
  def show(broker, opaque),
    do: Write.record(for part <- @parts -- opaque, do: {part, shown(part, broker)})

  @doc "The parts that a broker holds in a form which cannot be shown."
  def opaque(broker), do: Enum.reject(@parts, &shows?(&1, broker))

  defp shows?(part, broker) do
    IO.iodata_length(shown(part, broker)) >= 0
  rescue
    _ -> false
  end

  defp shown("offsets", broker), do: by_range(broker, :offsets, &Write.integer/1)
  defp shown("heads", broker), do: by_range(broker, :heads, &Write.head/1)
  defp shown("sequences", broker), do: by_range(broker, :sequences, &Write.integer/1)
  defp shown("rolling", broker), do: by_range(broker, :rolling, &Write.roll/1)
  defp shown("fencing", broker), do: by_range(broker, :fencing, &Write.fencing/1)

  defp shown("unrecovered", broker),
    do: Write.set(Write.members(Binding.part(broker, :unrecovered)), &Write.range_id/1)

  defp shown("journal", broker),
    do: Write.option(Binding.part(broker, :journal) && Journal.entries(broker), &Journal.write/1)

  # Malachi's merge of several vnodes leaves out which topics are being moved. The state has them.
  defp shown("view", broker) do
    vnodes = for %{migrating: topics} <- Binding.part(broker, :vnodes), do: Write.members(topics)
    Write.metadata(Map.put(call(:metadata, [broker]), :migrating, Enum.concat(vnodes)))
  end

  defp by_range(broker, part, write), do: Write.by_range(Binding.part(broker, part), write)

  @doc """
  How a broker that has one of each holds a head, a roll and so on; nil if that is unclear.

  What such a pattern has besides the fields that a state shows stays as it is there.
  """
  def patterns(broker) do
    with [head] <- Map.values(Binding.part(broker, :heads)),
         [roll] <- Map.values(Binding.part(broker, :rolling)),
         [mark] <- Map.values(Binding.part(broker, :fencing)),
         order when order != nil <- order(Binding.part(broker, :journal), Journal.entries(broker)) do
      marks = marks(Binding.part(broker, :unrecovered))
      %{head: head, roll: roll, mark: mark, marks: marks, order: order}
    else
      _ -> nil
    end
  rescue
    _ -> nil
  end

  # From a set of ranges to the marks as they are held.
  defp marks(%MapSet{}), do: & &1
  defp marks([_]), do: &Enum.to_list/1

  defp marks(%{} = held) do
    [mark] = Map.values(held)
    fn ranges -> Map.new(ranges, &{&1, mark}) end
  end

  # From entries in order to a journal as it is held.
  defp order([_, _ | _] = held, held), do: & &1
  defp order(held, [_, _ | _] = taken), do: if(Enum.reverse(taken) == held, do: &Enum.reverse/1)
  defp order(_held, _taken), do: nil

  @doc "Returns the broker in a state from the wire. `segment` is the pattern of a listed one."
  def put(broker, state, patterns, segment) do
    Binding.put_parts(broker, %{
      offsets: state["offsets"],
      heads: like(patterns.head, state["heads"], &head/1),
      sequences: state["sequences"],
      rolling: like(patterns.roll, state["rolling"], &Given.roll/1),
      fencing: like(patterns.mark, state["fencing"], &mark/1),
      unrecovered: patterns.marks.(state["unrecovered"]),
      journal: state["journal"] && patterns.order.(Journal.given(state["journal"], segment))
    })
  end

  defp like(pattern, found, given),
    do: Map.new(found, fn {range, fields} -> {range, Map.merge(pattern, given.(fields))} end)

  defp head(found) do
    %{
      id: found["id"],
      start_offset: found["start_offset"],
      bytes: found["bytes"],
      replica_set: Given.brokers(found["replica_set"])
    }
  end

  defp mark(found), do: %{segment_id: found["segment_id"], sent_at: found["sent_at"]}
end
