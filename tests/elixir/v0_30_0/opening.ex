defmodule Malachi.Broker.Opening do
  @moduledoc "Where v0.30.0 puts a new segment, and what it does after it has lost a race."

  alias Malachi.Broker.{Control, Producing}
  alias Malachi.Cluster.Placement
  alias Malachi.Metadata

  @tries 3

  @doc "[TDY-27] Returns the broker with a head for a range that has none."
  def register(broker, {topic, _} = range, tries \\ @tries) do
    id = {range, Map.get(broker.segment_seq, range, 0)}
    start = Map.get(broker.offsets, range, 0)

    with {:ok, replicas} <- placed(broker, id, topic) do
      command = {:register_segment, range, id, replicas, start, :record, nil}

      case Control.tell(broker, topic, command) do
        {told, :ok} -> {:ok, Producing.head(told, range, id, start, replicas)}
        {told, {:error, {:range_ahead, why, ahead}}} -> behind(told, range, why, ahead, tries - 1)
        {told, {:error, reason}} -> {:failed, told, reason}
        {told, other} -> {:failed, told, {:unexpected_register_reply, other}}
      end
    end
  end

  defp behind(broker, range, reason, ahead, tries) do
    cond do
      adopted = Producing.adopted(broker, range) -> {:ok, adopted}
      tries == 0 -> {:failed, broker, reason}
      true -> ahead |> Enum.reduce(broker, &passed/2) |> register(range, tries)
    end
  end

  defp passed(%{state: :sealed, id: {range, number}} = segment, broker) do
    %{
      broker
      | offsets: Producing.raise_to(broker.offsets, range, Metadata.edge(segment)),
        segment_seq: Producing.raise_to(broker.segment_seq, range, number + 1)
    }
  end

  defp passed(_active, broker), do: broker

  # TDY-28
  defp placed(broker, id, topic) do
    %{brokers: brokers, replication_factor: factor, broker_attributes: attributes} = broker
    key = spread_key(broker, Control.view(broker, topic).topics[topic].policy)
    fewest = if broker.full_set >= 3, do: div(broker.full_set, 2) + 1, else: 1
    %{min_domains: domains, placement_policy: policy} = broker

    with {:ok, replicas} <- Placement.place(id, brokers, factor, key, attributes, domains, policy) do
      if length(replicas) < fewest,
        do: {:error, :insufficient_replicas},
        else: {:ok, led(replicas, brokers, key, attributes)}
    end
  end

  # TDY-29
  defp led(replicas, brokers, key, attributes) do
    together? = &(&1 != &2 and Placement.domains([&1, &2], key, attributes) == 1)
    backwards = Enum.reverse(replicas)
    leader = Enum.find(replicas ++ brokers, hd(replicas), &(attributes[&1][:serving] != false))

    leaving =
      Enum.find(replicas, &(&1 == leader)) || Enum.find(backwards, &together?.(&1, leader)) ||
        Enum.find(backwards, hd(backwards), fn one ->
          Enum.any?(replicas, &together?.(&1, one))
        end)

    [leader | List.delete(replicas, leaving)]
  end

  @doc "[TDY-32] Returns what `violations` needs of a broker."
  def failure_domains(broker),
    do: Map.take(broker, [:spread_by, :min_domains, :broker_attributes, :policy_fun])

  @doc "[TDY-32] Counts each topic's segments in too few of the domains that its policy names."
  def violations(_metadata, %{min_domains: nil}), do: {:ok, %{}}

  def violations(metadata, settings) do
    thin =
      for {{{topic, _}, _}, %{replica_set: replicas}} <- metadata.segments,
          key <- [spread_key(settings, metadata.topics[topic][:policy])],
          Placement.domains(replicas, key, settings.broker_attributes) < settings.min_domains,
          do: topic

    {:ok, Enum.frequencies(thin)}
  end

  # PLC-14
  defp spread_key(settings, policy) do
    case policy && settings.policy_fun.(policy) do
      {:ok, %{spread_by: attribute}} -> attribute
      _ -> settings.spread_by
    end
  end
end
