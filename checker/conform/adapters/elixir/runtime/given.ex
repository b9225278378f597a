defmodule Conform.Given do
  @moduledoc "Values from the wire as the checkout has them."

  alias Conform.Binding
  @compile {:no_warn_undefined, Conform.Binding}

  def brokers(names), do: Enum.map(names, &String.to_atom/1)
  def records(records), do: Enum.map(records, &record/1)

  defp record(found) do
    Binding.record(
      key: found["key"],
      value: found["value"],
      headers: found["headers"],
      timestamp: found["timestamp"],
      offset: found["offset"]
    )
  end

  def attributes(found),
    do: Map.new(found, fn {name, own} -> {String.to_atom(name), Map.new(own, &attribute/1)} end)

  # Membership sets this one, and an operator the others.
  defp attribute({"serving", value}), do: {:serving, value != "false"}
  defp attribute(other), do: other

  def roll(found) do
    %{
      range_id: found["range_id"],
      segment_id: found["segment_id"],
      primary: String.to_atom(found["primary"]),
      start_offset: found["start_offset"],
      fence_sent_at: found["fence_sent_at"]
    }
  end

  def listed({id, found}) do
    %{
      id: id,
      range_id: found["range_id"],
      replica_set: brokers(found["replica_set"]),
      start_offset: found["start_offset"],
      state: String.to_existing_atom(found["state"]),
      length: found["length"],
      byte_size: found["byte_size"],
      opened_at: found["opened_at"],
      sealed_at: found["sealed_at"]
    }
  end

  def cursor({:variant, "start", {}}), do: :start
  def cursor({:variant, "done", {}}), do: :done
  def cursor({:variant, "at", {source, offset}}), do: {source, offset}
  def positions(found), do: Map.new(found, fn {range, at} -> {range, cursor(at)} end)

  def commands(found), do: Enum.map(found, &Binding.own_command(command(&1)))

  @doc "A command in its plain form."
  def command({:variant, word, args}), do: command(String.to_atom(word), args)

  defp command(:create_topic, args), do: {:create_topic, args["topic"], args["bits"]}
  defp command(:split_range, args), do: {:split_range, args["range_id"]}
  defp command(:merge_ranges, args), do: {:merge_ranges, args["first"], args["second"]}

  defp command(:register_segment, args) do
    replicas = brokers(args["replica_set"])
    {:register_segment, args["range_id"], args["segment_id"], replicas, args["start_offset"]}
  end

  defp command(:seal_segment, args) do
    {:seal_segment, args["segment_id"], args["length"], args["byte_size"], args["sealed_at"]}
  end

  defp command(:delete_segment, args), do: {:delete_segment, args["segment_id"]}

  defp command(:set_segment_replicas, args),
    do: {:set_segment_replicas, args["segment_id"], brokers(args["replica_set"])}

  defp command(:replace_segment_replicas, args) do
    {word, segment, replicas} = command(:set_segment_replicas, args)
    {word, segment, replicas, brokers(args["expected"]), args["moves"]}
  end

  defp command(:commit_offset, args),
    do: {:commit_offset, args["group"], args["topic"], positions(args["positions"])}

  defp command(:bind_topic_policy, args), do: {:bind_topic_policy, args["topic"], args["policy"]}

  defp command(word, args), do: {word, args["topic"]}

  @doc "The topic that a plain command is routed by."
  def topic({:register_segment, {topic, _}, _, _, _}), do: topic
  def topic({:split_range, {topic, _}}), do: topic
  def topic({:merge_ranges, {topic, _}, _}), do: topic
  def topic({:commit_offset, _group, topic, _positions}), do: topic

  def topic(command) do
    case elem(command, 1) do
      {{topic, _}, _} -> topic
      topic -> topic
    end
  end

  @doc "The answer to a command, a batch or a read, less what is not the same for all of them."
  def answer({:variant, "ok", {}}), do: :ok
  def answer({:variant, "ok", value}), do: {:ok, value}
  def answer({:variant, "eof", {}}), do: :eof
  def answer({:variant, "created", [one]}), do: {:ok, one}
  def answer({:variant, "created", [left, right]}), do: {:ok, left, right}
  def answer({:variant, "unexpected", text}), do: String.to_atom(text)
  def answer({:variant, "error", refusal}), do: {:error, refusal(refusal)}

  defp refusal({:variant, "range_sealed", {}}), do: :sealed
  defp refusal({:variant, "failed", text}), do: String.to_atom(text)

  defp refusal({:variant, "insufficient_domains", facts}),
    do: {:insufficient_domains, facts["covered"], facts["required"]}

  defp refusal({:variant, word, {}}), do: String.to_atom(word)
  defp refusal({:variant, word, fact}), do: {String.to_atom(word), fact}
end
