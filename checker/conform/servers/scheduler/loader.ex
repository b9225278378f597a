defmodule Scheduler.Loader do
  @moduledoc """
  The error handler of every scheduled process. The code under test is not on the code path, so each
  of its modules comes through here at its first call, and none can run without being rewritten.
  """

  alias Scheduler.{Calls, Inside, Rewrite}

  @doc "`directories` hold the beams under test. `cache` keeps them once they are rewritten."
  def setup(directories, cache) do
    Enum.each(Calls.stand_ins(), &Code.ensure_loaded!/1)
    File.mkdir_p!(cache)

    tested =
      for directory <- directories,
          file <- Enum.sort(File.ls!(directory)),
          Path.extname(file) == ".beam",
          into: %{} do
        {String.to_atom(Path.rootname(file)), String.to_charlist(Path.join(directory, file))}
      end

    # The order of atoms in a map depends on when they were made. Reading each module now makes that
    # independent of the cache, and of the runs that this VM plays first.
    for {_module, path} <- Enum.sort(tested), do: :beam_lib.chunks(path, [:debug_info])

    copies = Map.new(Calls.copies(), fn {module, copy} -> {copy, :code.which(module)} end)
    :persistent_term.put(__MODULE__, {Map.merge(tested, copies), cache, rules()})
  end

  # Everything but the module itself on which its rewritten form depends.
  defp rules do
    intercepted = for module <- Calls.stand_ins(), do: Enum.sort(module.__info__(:functions))
    runtime = [System.version(), :erlang.system_info(:version)]
    code = [Rewrite.module_info(:md5), Calls.module_info(:md5)]
    :erlang.md5([code, runtime, inspect(intercepted, limit: :infinity)])
  end

  def undefined_function(module, name, arguments) do
    load(module)
    :error_handler.undefined_function(module, name, arguments)
  end

  def undefined_lambda(module, fun, arguments) do
    :error_handler.undefined_lambda(module, fun, arguments)
  end

  @doc "Loads the rewritten `module`, if it is under test or a copy of the runtime."
  def load(module) do
    {paths, cache, rules} = :persistent_term.get(__MODULE__)

    if is_map_key(paths, module) and not :erlang.module_loaded(module) do
      path = paths[module]
      {:module, _} = :code.load_binary(module, path, rewritten(module, path, cache, rules))
    end
  end

  defp rewritten(module, path, cache, rules) do
    digest = Base.encode16(:erlang.md5([File.read!(path), rules]))
    cached = Path.join(cache, "#{module}-#{digest}.beam")

    if not File.exists?(cached) do
      # Several VMs may share the cache, so a file appears only when it is complete.
      draft = cached <> System.pid()
      File.write!(draft, Rewrite.compile(abstract_code(path), module))
      File.rename!(draft, cached)
    end

    File.read!(cached)
  end

  defp abstract_code(path) do
    with {:ok, {module, [debug_info: info]}} <- :beam_lib.chunks(path, [:debug_info]),
         {:debug_info_v1, backend, data} <- info,
         {:ok, forms} <- backend.debug_info(:erlang_v1, module, data, []) do
      forms
    else
      _ -> Inside.give_up("#{path} has no debug information that this Elixir can read")
    end
  end
end
