defmodule Scheduler.Driver do
  @moduledoc "Starts the small log's nodes, and sends their requests. The log has one segment."

  alias Scheduler.{Inside, Raft}

  def server("store"), do: SmallLog.Store
  def server(_other), do: SmallLog.Broker

  def control_plane(setup), do: Raft.serve(setup.nodes, fn :order -> SmallLog.Order end, fn _applied -> :ok end)

  def boot(setup, directory) do
    File.mkdir_p!(directory)
    Process.flag(:trap_exit, true)
    children = [{SmallLog.Store, "#{directory}/log"}, {SmallLog.Broker, setup.nodes}]
    {:ok, supervisor} = Supervisor.start_link(children, strategy: :one_for_one)
    Inside.report(%{kind: :ready})

    receive do
      {:EXIT, ^supervisor, _reason} -> System.halt(1)
    end
  end

  def request(setup, request) do
    fields =
      case perform(replicas(setup), request) do
        {:ok, fields} -> fields
        {:error, reason} -> %{error: reason}
      end

    Inside.report(Map.merge(fields, %{kind: :answer, id: request["id"]}))
  end

  defp perform(_replicas, %{"do" => "create"}), do: {:ok, %{}}

  defp perform(replicas, %{"do" => "produce", "values" => values}) do
    with {:ok, offset} <- SmallLog.produce(replicas, values), do: {:ok, %{range: 0, offset: offset}}
  end

  defp perform(replicas, %{"do" => "fetch", "cursor" => cursor}) do
    [0, from] = cursor || [0, 0]

    with {:ok, values} <- SmallLog.read(replicas, from) do
      records = for {value, offset} <- Enum.with_index(values, from), do: [0, offset, value]
      {:ok, %{records: records, cursor: [0, from + length(values)]}}
    end
  end

  defp perform(_replicas, _request), do: {:error, :unsupported}

  def audit(setup) do
    log = Enum.with_index(Raft.peek(:order))

    copies =
      for node <- replicas(setup), into: %{} do
        stored = SmallLog.Store.stored("#{setup.root}/#{node}/log")
        {node, for({value, offset} <- log, value in stored, do: [offset, value])}
      end

    segment = %{range: 0, number: 0, start: 0, length: nil, replicas: replicas(setup), copies: copies}
    Inside.report(%{kind: :audit, segments: [segment]})
  end

  defp replicas(setup), do: Enum.take(setup.nodes, 3)
end
