defmodule Scheduler.Rewrite do
  @moduledoc """
  Rewrites a module's abstract code, so that it can do nothing concurrent without the scheduler.

    * Each call goes where `Scheduler.Calls` says, and `pid ! message` is such a call.
    * A `receive` first waits, in virtual time, until a message matches.
    * `node()` is the virtual node, in guards too.
    * A named ETS table belongs to its virtual node.
    * Each clause of the tested code notes that it was entered.
  """

  alias Scheduler.{Calls, Inside, StandIn}

  @here {:var, 0, :SchedulerNode}
  @unneeded ~w(callback deprecated dialyzer doc moduledoc optional_callbacks spec)a

  @doc "Compiles `forms`, rewritten, as the module `name`. It exports its private functions too."
  def compile(forms, name) do
    local = for {:function, _, function, arity, _} <- forms, do: {function, arity}
    is_tested = name not in [Scheduler.Driver | Map.values(Calls.copies())]
    forms = if is_tested, do: note_clauses(forms, name), else: forms
    forms = Enum.flat_map(forms, &form(&1, name, MapSet.new(local)))
    options = [:binary, :return_errors, :export_all, :no_spawn_compiler_process]
    {:ok, ^name, beam} = :compile.noenv_forms(forms, options)
    beam
  end

  defp form({:attribute, at, :module, _}, name, _local), do: [{:attribute, at, :module, name}]
  defp form({:attribute, _, kind, _}, _name, _local) when kind in @unneeded, do: []

  defp form({:function, at, function, arity, clauses}, _name, local) do
    clauses = walk(clauses, local)
    asks_for_node? = contains?(clauses, &(&1 == @here))
    clauses = if asks_for_node?, do: bind_node(clauses, arity, at), else: clauses
    [{:function, at, function, arity, clauses}]
  end

  defp form(other, _name, _local), do: [other]

  # A guard cannot call the stand-in of `node()`, so the function asks before it tries its clauses.
  defp bind_node(clauses, arity, at) do
    arguments = for index <- 1..arity//1, do: {:var, at, :"SchedulerArgument#{index}"}
    ask = {:match, at, @here, call(at, StandIn.Erlang, :node, [])}
    choose = {:call, at, {:fun, at, {:clauses, clauses}}, arguments}
    [{:clause, at, arguments, [], [ask, choose]}]
  end

  defp walk({:clause, at, patterns, guards, body}, local) do
    {:clause, at, patterns, guards(guards), walk(body, local)}
  end

  defp walk({:op, at, :!, to, message}, local) do
    call(at, StandIn.Erlang, :send, walk([to, message], local))
  end

  defp walk({:receive, at, clauses}, local) do
    take = {:receive, at, walk(clauses, local)}
    {:block, at, [await(at, clauses, {:atom, at, :infinity}), take]}
  end

  defp walk({:receive, at, clauses, timeout, otherwise}, local) do
    take = {:receive, at, walk(clauses, local), {:integer, at, 0}, walk(otherwise, local)}
    {:block, at, [await(at, clauses, walk(timeout, local)), take]}
  end

  defp walk({:call, at, {:atom, _, name} = function, arguments}, local) do
    arity = length(arguments)

    if :erl_internal.bif(name, arity) and {name, arity} not in local do
      redirect(at, :erlang, name, walk(arguments, local))
    else
      {:call, at, function, walk(arguments, local)}
    end
  end

  defp walk({:call, at, {:remote, _, {:atom, _, module}, {:atom, _, name}}, arguments}, local) do
    redirect(at, module, name, walk(arguments, local))
  end

  defp walk({:call, at, {:remote, _, module, name}, arguments}, local) do
    call(at, StandIn.Erlang, :apply, walk([module, name, list(at, arguments)], local))
  end

  defp walk({:fun, at, {:function, {_, _, _} = module, name, arity}}, _local) do
    call(at, StandIn.Erlang, :make_fun, [module, name, arity])
  end

  defp walk(tuple, local) when is_tuple(tuple) do
    tuple |> Tuple.to_list() |> walk(local) |> List.to_tuple()
  end

  defp walk(list, local) when is_list(list), do: Enum.map(list, &walk(&1, local))
  defp walk(leaf, _local), do: leaf

  defp redirect(at, :ets, name, [table | rest]) when name not in [:foldl, :foldr, :fun2ms] do
    call(at, :ets, name, [call(at, Inside, :table, [table]) | rest])
  end

  defp redirect(at, module, name, arguments) do
    case Calls.target(module, name, length(arguments)) do
      :escape ->
        call(at, Inside, :escape, [{:atom, at, module}, {:atom, at, name}, list(at, arguments)])

      target ->
        call(at, target, name, arguments)
    end
  end

  # Elixir makes such a clause for each `map.field`.
  defp note_clauses({:clause, [{:generated, true} | _], _, _, [{:var, _, _}]} = clause, _), do: clause

  defp note_clauses({:clause, at, patterns, guards, body}, module) do
    id = {:integer, at, :erlang.phash2({module, :erl_anno.line(at), patterns})}
    {:clause, at, patterns, guards, [call(at, Inside, :enter, [id]) | note_clauses(body, module)]}
  end

  defp note_clauses(tuple, module) when is_tuple(tuple) do
    tuple |> Tuple.to_list() |> note_clauses(module) |> List.to_tuple()
  end

  defp note_clauses(list, module) when is_list(list), do: Enum.map(list, &note_clauses(&1, module))
  defp note_clauses(leaf, _module), do: leaf

  # Builds `Inside.await(fn message -> whether a clause matches it end, timeout)`.
  defp await(at, clauses, timeout) do
    message = {:var, at, :SchedulerMessage}

    hits =
      for {:clause, _, pattern, guards, _} <- clauses do
        {:clause, at, pattern, guards(guards), [{:atom, at, true}]}
      end

    miss = {:clause, at, [{:var, at, :_}], [], [{:atom, at, false}]}
    test = {:clause, at, [message], [], [{:case, at, message, hits ++ [miss]}]}
    call(at, Inside, :await, [{:fun, at, {:clauses, [test]}}, timeout])
  end

  # A guard with `node(pid)` stays as it is, and so takes every pid for a local one. OTP only
  # selects fast paths in that way.
  defp guards(guards) do
    if contains?(guards, &node_call?(&1, 1)), do: guards, else: replace_node(guards)
  end

  defp replace_node(term) do
    cond do
      node_call?(term, 0) -> @here
      is_tuple(term) -> term |> Tuple.to_list() |> replace_node() |> List.to_tuple()
      is_list(term) -> Enum.map(term, &replace_node/1)
      true -> term
    end
  end

  defp node_call?({:call, at, {:remote, _, {:atom, _, :erlang}, name}, arguments}, arity) do
    node_call?({:call, at, name, arguments}, arity)
  end

  defp node_call?({:call, _, {:atom, _, :node}, arguments}, arity), do: length(arguments) == arity
  defp node_call?(_other, _arity), do: false

  defp contains?(term, test) do
    cond do
      test.(term) -> true
      is_tuple(term) -> contains?(Tuple.to_list(term), test)
      is_list(term) -> Enum.any?(term, &contains?(&1, test))
      true -> false
    end
  end

  defp list(at, items), do: List.foldr(items, {nil, at}, &{:cons, at, &1, &2})

  defp call(at, module, name, arguments) do
    {:call, at, {:remote, at, {:atom, at, module}, {:atom, at, name}}, arguments}
  end
end
