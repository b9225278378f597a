defmodule Conform.Journal do
  @moduledoc """
  A journal on its way to the harness and back.

  A checkout may journal entries that the protocol does not know. The harness does not get those.
  The adapter keeps a journal that has any, and replays all of it when the harness gives back the
  rest. So such an entry is judged by what replaying it does.
  """

  import Conform.Runtime, only: [call: 2]
  alias Conform.{Binding, Given, Json, Write}
  @compile {:no_warn_undefined, Conform.Binding}

  @doc "The entries that the protocol knows, for the wire."
  def write(entries), do: Write.many(Enum.flat_map(entries, &(written(&1) || [])))

  defp written(entry) do
    plain = Binding.plain_entry(entry)

    try do
      Write.entries(plain)
    rescue
      _unknown -> nil
    end
  end

  @doc "The entries of a broker's journal. Taking them from a copy shows them in order."
  def entries(broker), do: elem(call(:take_journal, [broker]), 0)

  @doc "What is kept after a call on a broker: a taken journal with unknown entries, or nil."
  def kept("take_journal", broker, _kept) do
    entries = entries(broker)
    if Enum.any?(entries, &(written(&1) == nil)), do: entries
  end

  def kept(op, _broker, _kept) when op in ["open", "replay_journal"], do: nil
  def kept(_op, _broker, kept), do: kept

  @doc "The entries for commands from the wire. A listed segment gets the fields of the pattern."
  def given(commands, pattern, kept \\ nil) do
    if kept != nil and commands == Json.read(IO.iodata_to_binary(write(kept))),
      do: kept,
      else: Enum.map(commands, &Binding.own_entry(plain(&1, pattern)))
  end

  defp plain({:variant, "learn_segment", %{"range_id" => {topic, _}} = args}, pattern),
    do:
      {:learned, topic, [Map.merge(pattern, Given.listed({args["segment_id"], args["segment"]}))]}

  defp plain({:variant, word, args}, _pattern) when word in ["create_topic", "created_at"] do
    %{"topic" => topic, "bits" => bits} = args
    {:created, {:create_topic, topic, bits}, {topic, args["root"] || 0}}
  end

  defp plain({:variant, "deleted_at", args}, _pattern),
    do: {:retired, args["topic"], args["root"]}

  defp plain(command, _pattern), do: Given.command(command)
end
