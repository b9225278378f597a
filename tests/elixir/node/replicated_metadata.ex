defmodule Malachi.Cluster.ReplicatedMetadata do
  @moduledoc "Sends a command to the log, and applies it to the frontend's own view too."

  def apply_command(server, metadata, command) do
    {:ok, reply} = Malachi.Cluster.MetadataServer.command(server, command)
    {elem(Malachi.Metadata.apply(metadata, command), 0), reply}
  end
end
