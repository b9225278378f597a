defmodule Malachi.Cluster.ReplicatedMetadata do
  @moduledoc "Sends a command to the log, and applies it to the frontend's own view too."

  alias Malachi.Broker.Refreshing
  alias Malachi.Cluster.MetadataServer
  alias Malachi.{Metadata, Release, Repairs}

  @doc "[RNG-43] Returns the caller's view after a command, and the reply of the log."
  def apply_command(server, metadata, command) do
    case MetadataServer.command(server, command) do
      {:ok, reply} -> {after_reply(server, metadata, command, reply), reply}
      {:error, _} = unanswered -> {metadata, unanswered}
    end
  end

  defp after_reply(server, metadata, command, reply) do
    {applied, own_reply} = Metadata.apply(metadata, as_decided(command, reply))

    cond do
      Repairs.on?("fetch-topic") ->
        Repairs.with_topic(metadata, read(server), Refreshing.topic_of(command))

      elem(command, 0) == :commit_offset and reply != :ok ->
        metadata

      own_reply != reply and (Repairs.on?("split-ids") or Repairs.on?("partial-view")) ->
        read(server)

      elem(command, 0) == :register_segment and reply != :ok and Repairs.on?("refused-command") ->
        metadata

      true ->
        Release.followed(metadata, command, reply, fn -> applied end)
    end
  end

  defp as_decided(seal, {:error, {:already_sealed, length}}),
    do: if(Repairs.on?("uncommitted-read"), do: put_elem(seal, 2, length), else: seal)

  defp as_decided(command, _reply), do: command

  defp read(server) do
    {:ok, log} = MetadataServer.query(server, & &1)
    log
  end
end
