defmodule Scheduler.Disk do
  @moduledoc """
  The stand-in for `:file`. Files are real, but a flush only tells the scheduler that they are safe.

  Before the first write after a flush, it keeps the file's content. A loss of power puts that back.
  This covers what `:file.write/2` and `:file.pwrite/3` change in a file of `:file.open/2`. Anything
  else, such as a rename, is durable at once.

  Each file operation costs the VM two switches of threads, and most ask what they have asked before.
  So an answer is remembered until a file of that node changes. A traced run remembers nothing, and has
  to end as the first run did.
  """

  alias Scheduler.{Inside, World}

  @questions ~w(list_dir read_file read_file_info)a
  @left_alone ~w(format_error get_cwd module_info native_name_encoding position pread read)a
  @own [close: 1, datasync: 1, open: 2, pwrite: 3, sync: 1, write: 2]

  for {name, arity} <- :file.module_info(:exports) -- @own, name not in @left_alone do
    arguments = Macro.generate_arguments(arity, __MODULE__)

    def unquote(name)(unquote_splicing(arguments)) do
      perform(unquote(name), unquote(arguments))
    end
  end

  defp perform(name, arguments) when name in @questions do
    remember({name, arguments}, Inside.here(), fn -> apply(:file, name, arguments) end)
  end

  defp perform(name, arguments) do
    result = apply(:file, name, arguments)
    if not match?({:error, _}, result), do: note_change(Inside.here())
    result
  end

  @doc "Calls a function that only reads a node's files, unless the answer to `question` is known."
  def remember(question, node, read) do
    key = {:answer, node, version(node, 0), question}

    case :ets.lookup(World, key) do
      [{_, answer}] -> answer
      [] -> tap(read.(), &(Inside.traced?() or :ets.insert(World, {key, &1})))
    end
  end

  # An audit runs on `cp`, and reads the files of all nodes.
  def note_change(node), do: Enum.each([node, :cp], &version(&1, 1))
  defp version(node, step), do: :ets.update_counter(World, {:version, node}, step, {nil, 0})

  def open(path, modes) do
    if Enum.any?(modes, &(&1 in [:append, :exclusive, :write])) do
      open_for_writing(IO.chardata_to_string(path), modes)
    else
      :file.open(path, modes)
    end
  end

  defp open_for_writing(name, modes) do
    # What was kept may belong to an earlier file of this name.
    if not File.exists?(name, [:raw]), do: :ets.delete(World, unflushed(name))

    with {:ok, file} <- perform(:open, [name, modes]) do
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
    perform(:write, [file, bytes])
  end

  def pwrite(file, position, bytes) do
    keep_content(file)
    perform(:pwrite, [file, position, bytes])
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
    note_change(node)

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
