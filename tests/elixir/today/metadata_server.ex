defmodule Malachi.Cluster.MetadataMachine do
  @moduledoc "Applies one entry of the replicated log."

  def apply(_meta, command, metadata), do: Malachi.Metadata.apply(metadata, command)
end

defmodule Malachi.Cluster.MetadataServer do
  @moduledoc "A replicated log with one member."

  def start(name) do
    with {:ok, _} <- Agent.start(fn -> {0, Malachi.Metadata.new()} end, name: name),
         do: {:ok, name}
  end

  def command(server, command, _timeout \\ nil) do
    Agent.get_and_update(server, fn {last, metadata} ->
      meta = %{index: last + 1}
      {metadata, reply} = Malachi.Cluster.MetadataMachine.apply(meta, command, metadata)
      {{:ok, reply}, {last + 1, metadata}}
    end)
  end

  def query(server, function), do: {:ok, function.(Agent.get(server, &elem(&1, 1)))}
  def delete(server), do: Agent.stop(server)
end
