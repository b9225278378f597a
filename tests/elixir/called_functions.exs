# Prints a line for each file that is given as an argument: its name, and then the functions of
# Malachi that it calls.

defmodule Calls do
  def of(file) do
    nodes =
      file
      |> File.read!()
      |> Code.string_to_quoted!()
      |> Macro.prewalk(&capture_as_call/1)
      |> Macro.prewalker()
      |> Enum.to_list()

    modules = Map.new(Enum.flat_map(nodes, &aliased/1), &{List.last(&1), Enum.join(&1, ".")})

    for {module, function, arity} <- Enum.flat_map(nodes, &called/1),
        Map.has_key?(modules, module),
        uniq: true,
        do: "#{modules[module]}.#{function}/#{arity}"
  end

  defp capture_as_call({:&, _, [{:/, _, [{function, meta, []}, arity]}]}),
    do: {function, meta, List.duplicate(nil, arity)}

  defp capture_as_call(node), do: node

  defp aliased({:alias, _, [{:__aliases__, _, [:Malachi | path]}]}), do: [path]

  defp aliased({:alias, _, [{{:., _, [{:__aliases__, _, [:Malachi | path]}, :{}]}, _, names}]}),
    do: for({:__aliases__, _, name} <- names, do: path ++ name)

  defp aliased(_node), do: []

  defp called({{:., _, [{:__aliases__, _, [module]}, function]}, _, arguments}),
    do: [{module, function, length(arguments)}]

  # The helper's `call` passes the broker before these arguments.
  defp called({:call, _, [_cluster, _node, function, arguments]})
       when is_atom(function) and is_list(arguments),
    do: [{:Broker, function, length(arguments) + 1}]

  defp called(_node), do: []
end

for file <- System.argv() do
  IO.puts(Enum.join([Path.basename(file) | Enum.sort(Calls.of(file))], " "))
end
