defmodule Malachi.Broker.Replicas do
  @moduledoc "Which replicas the documented broker uses. `today/replicas.ex` replaces this file."

  alias Malachi.Broker.Choices
  alias Malachi.Metadata

  @doc "[HEA-2] Whether a cached head follows a move that got this reply."
  def moved?(_reply), do: true

  @doc "Returns a cached head after a refresh, given what the view lists for it."
  def refreshed(head, _listed), do: head

  @doc "Returns where a range ends for consumers. The API document has no horizon."
  def horizon(_durable, counter), do: counter

  @doc "Returns a read function that stops where a range ends in a consumer's snapshot."
  def bounded(read, view, range) do
    fn replica, {of, _} = id, from, most ->
      left = if of == range, do: min(most, view.ends[range] - from), else: most
      if left > 0, do: read.(replica, id, from, left), else: :eof
    end
  end

  @doc "[RDG-6, RDG-9] Asks the primary for the rest of a page, up to the segment's edge."
  def fetch(segment, from, %{wanted: wanted}, read) do
    stored = Metadata.stored(segment, from)

    with {:ok, primary} <- Choices.primary(segment.replica_set),
         {:ok, records} <- read.(primary, segment.id, from, min(wanted, stored)),
         do: {:ok, Enum.filter(records, &(&1.offset - from < stored))}
  end
end
