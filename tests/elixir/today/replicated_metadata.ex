defmodule Malachi.Cluster.ReplicatedMetadata do
  @moduledoc "Sends a command to the log, and applies it to the frontend's own view too."

  alias Malachi.Broker.Refreshing
  alias Malachi.Cluster.MetadataServer
  alias Malachi.{Metadata, Repairs}

  @doc "[RNG-43] Returns the caller's view after a command, and the reply of the log."
  def apply_command(server, metadata, command) do
    case MetadataServer.command(server, command) do
      {:ok, reply} -> {after_reply(server, metadata, command, reply), reply}
      {:error, _} = unanswered -> {metadata, unanswered}
    end
  end

  defp after_reply(server, metadata, command, reply) do
    cond do
      Repairs.on?("fetch-topic") ->
        {:ok, log} = MetadataServer.query(server, & &1)
        Repairs.with_topic(metadata, log, Refreshing.topic_of(command))

      elem(command, 0) == :commit_offset and reply != :ok ->
        metadata

      true ->
        elem(Metadata.apply(metadata, command), 0)
    end
  end
end
