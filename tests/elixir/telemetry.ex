defmodule :telemetry do
  @moduledoc "Stands in for the library of this name: one handler, called by whoever emits."

  def attach_many(_id, names, handler, config),
    do: :persistent_term.put(__MODULE__, {names, handler, config})

  def detach(_id), do: if(:persistent_term.erase(__MODULE__), do: :ok, else: {:error, :not_found})

  def execute(name, measurements, metadata) do
    {names, handler, config} = :persistent_term.get(__MODULE__, {[], nil, nil})
    if name in names, do: handler.(name, measurements, metadata, config)
    :ok
  end
end

defmodule Recorded do
  @moduledoc "What a server does to record its frontends, here put into the adapter."

  alias Malachi.Recorder

  def start(folder) do
    {:ok, _} =
      Recorder.start_link(
        path: "#{folder}/stores.jsonl",
        kinds: ~w(command append fence),
        skew_ms: 0
      )

    Process.sleep(2)
    id = {{"t", 0}, 0}
    applied(1, {:create_topic, "t", 1}, {:ok, {"t", 0}})
    applied(2, {:register_segment, {"t", 0}, id, [:b1], 0}, :ok)
    Process.sleep(2)
    stored = %{broker: :b1, segment_id: id, reply: {:ok, 2}}
    :telemetry.execute([:malachi, :store, :append], %{count: 3}, stored)
    :telemetry.execute([:malachi, :store, :fence], %{}, %{stored | reply: {:ok, 3, 120}})
    applied(3, {:seal_segment, id, 2, 80, 0}, :ok)
    Recorder.stop()
    kinds = ~w(produce roll seal refresh recover read)
    path = "#{folder}/frontends.jsonl"
    {:ok, _} = Recorder.start_link(path: path, kinds: kinds, counted: ~w(heal))
  end

  defp applied(index, command, reply),
    do:
      :telemetry.execute([:malachi, :metadata, :applied], %{index: index}, %{
        command: command,
        reply: reply
      })

  def called(module, function, args) do
    node = Process.get(:frontend)
    if function == :open, do: Process.put({:life, node}, System.unique_integer())
    if function in [:apply_heal, :apply_heal_reply], do: Recorder.count("heal", node: node)

    if node && module == Malachi.Broker && function in Recorder.Call.functions(),
      do: Recorder.call(function, args, node: node, incarnation: Process.get({:life, node})),
      else: apply(module, function, args)
  end

  def at(node, call) do
    Process.put(:frontend, node)
    tap(call.(), fn _ -> Process.delete(:frontend) end)
  end
end
