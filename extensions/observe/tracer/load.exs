# Compiles the tracer on the traced node, runs it, and unloads it. `relay`, `source` and `options`
# are bound before these lines.

# The relay may be gone at any time, so this process must not use its standard output.
Process.group_leader(self(), Process.whereis(:init))

ours? = &String.starts_with?(Atom.to_string(&1), "Elixir.MalachiModel.Tracer")

unload = fn ->
  for {module, _} <- :code.all_loaded(), ours?.(module) do
    :code.purge(module)
    :code.delete(module)
    :code.purge(module)
  end
end

frontend =
  Process.registered()
  |> Enum.sort()
  |> Enum.map(&Process.whereis/1)
  |> Enum.find(&(is_pid(&1) and match?({Malachi.BrokerServer, _, _}, :proc_lib.initial_call(&1))))

registered? = fn ->
  try do
    Process.register(self(), MalachiModel.Tracer)
  rescue
    ArgumentError -> false
  end
end

{word, text} =
  cond do
    frontend == nil ->
      {:no_frontend, ""}

    not registered?.() ->
      {:taken, ""}

    true ->
      try do
        unload.()
        # This keeps the compiler's warnings out of the node's log.
        Code.with_diagnostics(fn -> Code.compile_string(source) end)
        apply(MalachiModel.Tracer.Session, :run, [relay, frontend, options])
      catch
        _kind, %{__struct__: name} -> {:failed, inspect(name)}
        kind, _reason -> {:failed, "#{kind}"}
      after
        unload.()
        Process.unregister(MalachiModel.Tracer)
      end
  end

send(relay, {:ended, word, text})
