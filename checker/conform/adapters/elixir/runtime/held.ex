defmodule Conform.Held do
  @moduledoc "All that a broker holds, which includes the rows of its ETS tables."

  @compile {:no_warn_undefined, Conform.Binding}

  @doc "A text that identifies it, apart from the fields that the binding ignores."
  def digest(broker) do
    Process.put(__MODULE__, %{})
    ignored = Map.from_keys(Conform.Binding.ignored_fields(), true)
    Base.encode16(:erlang.md5(:erlang.term_to_binary(plain(broker, ignored))))
  end

  # Each container becomes a pair of its kind and its parts, so no two terms get the same form.
  defp plain([first | rest], ignored), do: [plain(first, ignored) | plain(rest, ignored)]
  defp plain(term, ignored) when is_tuple(term), do: {:tuple, plain(Tuple.to_list(term), ignored)}
  defp plain(term, ignored) when is_map(term), do: {:map, entries(:maps.to_list(term), ignored)}

  # A reference is only ever compared, so a number that counts them can stand for it.
  defp plain(reference, ignored) when is_reference(reference) do
    case Process.get(__MODULE__) do
      %{^reference => number} ->
        {:reference, number}

      numbers ->
        Process.put(__MODULE__, Map.put(numbers, reference, map_size(numbers)))
        rows = if table?(reference), do: Enum.sort(:ets.tab2list(reference))
        {:new_reference, plain(rows, ignored)}
    end
  end

  defp plain(term, _ignored), do: term

  defp entries([], _ignored), do: []

  defp entries([{key, value} | rest], ignored)
       when is_integer(value) and is_map_key(ignored, key),
       do: [key, {:ignored} | entries(rest, ignored)]

  defp entries([{key, value} | rest], ignored),
    do: [plain(key, ignored), plain(value, ignored) | entries(rest, ignored)]

  @doc "The fields in which two brokers hold different numbers, unless the binding ignores them."
  def unequal_fields(one, other) do
    Enum.uniq(Keyword.keys(numbers(one) -- numbers(other))) -- Conform.Binding.ignored_fields()
  end

  defp numbers(map) when is_map(map) do
    Enum.flat_map(Map.to_list(map), fn
      {name, number} when is_atom(name) and is_integer(number) -> [{name, number}]
      {_key, value} -> numbers(value)
    end)
  end

  defp numbers([first | rest]), do: numbers(first) ++ numbers(rest)
  defp numbers(tuple) when is_tuple(tuple), do: numbers(Tuple.to_list(tuple))
  defp numbers(_other), do: []

  @doc "A copy that shares no table with it."
  def copy(broker), do: if(refers?(broker), do: elem(copy(broker, %{}), 0), else: broker)

  defp refers?([first | rest]), do: refers?(first) or refers?(rest)
  defp refers?(term) when is_tuple(term), do: refers?(Tuple.to_list(term))

  defp refers?(term) when is_map(term),
    do: refers?(:maps.keys(term)) or refers?(:maps.values(term))

  defp refers?(term), do: is_reference(term)

  defp copy(table, copies) when is_map_key(copies, table), do: {copies[table], copies}

  defp copy(term, copies) do
    if is_reference(term) and table?(term) do
      info = :ets.info(term)
      table = :ets.new(info[:name], [info[:type], info[:protection], keypos: info[:keypos]])
      :ets.insert(table, :ets.tab2list(term))
      {table, Map.put(copies, term, table)}
    else
      map_parts(term, copies, &copy/2)
    end
  end

  defp table?(reference) do
    :ets.info(reference, :type) != :undefined
  rescue
    ArgumentError -> false
  end

  # Like Enum.map_reduce/3, over the parts of any term.
  defp map_parts([first | rest], acc, fun) do
    {first, acc} = fun.(first, acc)
    {rest, acc} = fun.(rest, acc)
    {[first | rest], acc}
  end

  defp map_parts(term, acc, fun) when is_tuple(term) do
    {parts, acc} = Enum.map_reduce(Tuple.to_list(term), acc, fun)
    {List.to_tuple(parts), acc}
  end

  defp map_parts(term, acc, fun) when is_map(term) do
    {pairs, acc} = Enum.map_reduce(Map.to_list(term), acc, fun)
    {Map.new(pairs), acc}
  end

  defp map_parts(term, acc, _fun), do: {term, acc}
end
