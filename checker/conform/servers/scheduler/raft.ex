defmodule Scheduler.Raft do
  @moduledoc """
  The stand-in for `ra`: one process on the node `cp`, which applies the real state machines.

  It is linearizable. A request and its reply cross links like any other message, so either can be
  late or lost, and a command can land after its sender has given up. The Python side cuts a node
  off from `cp` while that node cannot reach a majority.
  """

  alias Scheduler.{Inside, StandIn, World}

  @server {__MODULE__, :cp}

  @doc """
  Serves `machines`, a map from a cluster's name to its module. After each command, it calls
  `watch` with a map of the `cluster`, `sender`, `command`, `reply`, and the states `old` and `new`.
  """
  def serve(machines, watch) do
    StandIn.Erlang.register(__MODULE__, self())
    for {name, module} <- machines, do: Inside.put({__MODULE__, name}, module.init(%{}))
    loop(machines, watch, 1)
  end

  defp loop(machines, watch, index) do
    Inside.await(fn _ -> true end, :infinity)

    receive do
      {:"$gen_call", from, {:query, name, {module, function, arguments}}} ->
        reply(from, StandIn.Erlang.apply(module, function, arguments ++ [peek(name)]))
        loop(machines, watch, index)

      {:"$gen_call", {caller, _} = from, {_label, name, command}} ->
        old = peek(name)
        module = Map.fetch!(machines, name)
        result = module.apply(meta(module, index), command, old)
        {new, answer} = {elem(result, 0), elem(result, 1)}
        Inside.put({__MODULE__, name}, new)
        sender = StandIn.Erlang.node(caller)
        watch.(%{cluster: name, sender: sender, command: command, reply: answer, old: old, new: new})
        reply(from, answer)
        loop(machines, watch, index + 1)
    end
  end

  defp meta(module, index) do
    now = StandIn.Erlang.system_time(:millisecond)
    %{index: index, term: 1, machine_version: module.version(), system_time: now}
  end

  defp reply(from, answer), do: StandIn.Erlang.apply(:gen, :reply, [from, answer])

  @doc "The state of a machine, without a message."
  def peek(name) do
    case :ets.lookup(World, {:cp, {__MODULE__, name}}) do
      [{_, state}] -> state
      [] -> Inside.give_up("the stand-in for Raft has no cluster #{inspect(name)}")
    end
  end

  # The functions of `:ra` and `:ra_directory`

  def uid_of(_system, name), do: Atom.to_string(name)
  def restart_server(_system, _server), do: :ok

  def process_command({name, _} = server, command, timeout) do
    call(server, {elem(command, 0), name, command}, timeout)
  end

  def consistent_query({name, _} = server, query, timeout) do
    call(server, {:query, name, query}, timeout)
  end

  def local_query({name, _} = server, query, _timeout) do
    {:ok, {{0, 0}, query.(peek(name))}, server}
  end

  defp call(server, request, timeout) do
    {:ok, StandIn.Erlang.apply(:gen_server, :call, [@server, request, timeout]), server}
  catch
    :exit, {:timeout, _} -> {:timeout, server}
    :exit, {{:nodedown, _}, _} -> {:error, :nodedown}
  end
end
