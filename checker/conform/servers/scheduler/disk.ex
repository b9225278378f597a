defmodule Scheduler.Disk do
  @moduledoc """
  The stand-in for `:file`. Files are real, but a flush only tells the scheduler that they are safe.

  Before the first write after a flush, it keeps the file's content. A loss of power puts that back.
  This covers what `:file.write/2` and `:file.pwrite/3` change in a file of `:file.open/2`. Anything
  else, such as a rename, is durable at once.
  """

  alias Scheduler.{Inside, World}

  def open(path, modes) do
    name = IO.chardata_to_string(path)
    # What was kept may belong to an earlier file of this name.
    if not File.exists?(name, [:raw]), do: :ets.delete(World, unflushed(name))

    with {:ok, file} <- :file.open(path, modes) do
      if :sync not in modes, do: Inside.put({:path, file}, name)
      {:ok, file}
    end
  end

  def close(file) do
    Inside.erase({:path, file})
    :file.close(file)
  end

  def write(file, bytes) do
    keep_content(file)
    :file.write(file, bytes)
  end

  def pwrite(file, position, bytes) do
    keep_content(file)
    :file.pwrite(file, position, bytes)
  end

  def sync(file) do
    with {:ok, name} <- Inside.fetch({:path, file}), do: :ets.delete(World, unflushed(name))
    :ok
  end

  def datasync(file), do: sync(file)

  defp keep_content(file) do
    with {:ok, name} <- Inside.fetch({:path, file}),
         false <- :ets.member(World, unflushed(name)),
         {:ok, content} <- File.read(name) do
      :ets.insert(World, {unflushed(name), content})
    end
  end

  # Unlike a node's other values, this one outlives a crash: the operating system still has the data.
  defp unflushed(name), do: {:unflushed, Inside.here(), name}

  @doc "Takes back what a node has written and not flushed."
  def lose_power(node) do
    for [name, content] <- :ets.match(World, {{:unflushed, node, :"$1"}, :"$2"}) do
      :ets.delete(World, {:unflushed, node, name})
      if File.exists?(name), do: File.write!(name, content)
    end
  end

  @doc "Flips the bits of one byte, in the last place where a file below `directory` has `text`, and no digit after it."
  def damage(directory, text) do
    for path <- files_below(directory),
        content = File.read!(path),
        [{at, _}] <- Enum.take(Regex.scan(~r/#{text}(?![0-9])/, content, return: :index), -1) do
      <<before::binary-size(at), byte, rest::binary>> = content
      File.write!(path, [before, Bitwise.bxor(byte, 255), rest])
    end
  end

  defp files_below(path) do
    case File.ls(path) do
      {:ok, names} -> Enum.flat_map(names, &files_below(Path.join(path, &1)))
      {:error, :enotdir} -> [path]
      {:error, _} -> []
    end
  end
end
