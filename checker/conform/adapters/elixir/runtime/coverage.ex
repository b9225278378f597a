defmodule Conform.Coverage do
  @moduledoc "Lets the virtual machine count the calls of the broker's public functions."

  def start, do: :erlang.trace_pattern({Malachi.Broker, :_, :_}, true, [:call_count])

  @doc "The names of the public functions."
  def exports, do: Enum.uniq(Keyword.keys(functions()))

  @doc "The names of those that have run since this was last asked, whoever called them."
  def take do
    for {name, arity} <- functions(),
        function = {Malachi.Broker, name, arity},
        {:call_count, count} = :erlang.trace_info(function, :call_count),
        count != (Process.put(function, count) || 0),
        uniq: true,
        do: name
  end

  defp functions, do: Keyword.delete(apply(Malachi.Broker, :__info__, [:functions]), :__struct__)
end
