# Prints each clause of each function in the given files, as a line with these fields between tabs:
# file, line, module, name, lowest and highest arity, and the atoms in its head.

atoms_in = fn arguments ->
  for atom <- Macro.prewalker(arguments), is_atom(atom), "#{atom}" =~ ~r/^\w+$/, do: atom
end

for file <- System.argv(),
    {:ok, code} <- [Code.string_to_quoted(File.read!(file), warnings: false)],
    {:defmodule, _, [{:__aliases__, _, module}, [do: {:__block__, _, body}]]} <-
      Macro.prewalker(code),
    {kind, meta, [head | _]} when kind in [:def, :defp] <- body,
    {name, _, arguments} when is_atom(name) and is_list(arguments) <-
      [with({:when, _, [call | _]} <- head, do: call)] do
  highest = length(arguments)
  lowest = highest - Enum.count(arguments, &match?({:\\, _, _}, &1))
  fields = [file, meta[:line], List.last(module), name, lowest, highest]
  IO.puts(Enum.join(fields ++ [Enum.join(atoms_in.(arguments), " ")], "\t"))
end
