defmodule Malachi.Broker.Replicas do
  @moduledoc "Which replicas today's Malachi uses."

  alias Malachi.Broker.Choices
  alias Malachi.Metadata

  @doc "Whether a cached head follows a move that got this reply."
  def moved?(reply), do: reply == :ok

  @doc "[TDY-9] Returns a cached head after a refresh, given what the view lists for it."
  def refreshed(head, %{replica_set: [_ | _] = listed}), do: %{head | replica_set: listed}
  def refreshed(head, _listed), do: head

  @doc "[TDY-5] Returns where a range ends for consumers."
  def horizon(durable, _counter), do: durable

  @doc "Returns the read function of a consumer's snapshot, whose end `fetch` already respects."
  def bounded(read, _view, _range), do: read

  @doc "Asks for a whole page, up to a sealed segment's edge or else the range's known end."
  def fetch(segment, from, %{page: page, known: known}, read) do
    limit = if segment.state == :sealed, do: Metadata.edge(segment), else: known
    ask = &read.(&1, segment.id, from, min(page, limit - from))

    if from < limit do
      with {:ok, primary} <- Choices.primary(segment.replica_set) do
        if segment.state == :sealed, do: in_turn(segment.replica_set, ask), else: ask.(primary)
      end
    else
      :eof
    end
  end

  # If no replica has records, the last error counts, or else an empty list. No `eof` is believed.
  defp in_turn(replicas, ask) do
    outcome =
      Enum.reduce_while(replicas, :eof, fn replica, so_far ->
        case ask.(replica) do
          {:ok, [_ | _]} = found -> {:halt, found}
          {:error, _} = failed -> {:cont, failed}
          nothing when so_far == :eof -> {:cont, nothing}
          _nothing -> {:cont, so_far}
        end
      end)

    with :eof <- outcome, do: {:error, :sealed_segment_unreadable}
  end
end
