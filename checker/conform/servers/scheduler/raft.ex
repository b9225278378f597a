defmodule Scheduler.Raft do
  @moduledoc """
  The stand-in for `ra`: one process on the node `cp`, which applies the real state machines.

  It is linearizable. A request and its reply cross links like any other message, so either can be
  late or lost, and a command can land after its sender has given up. The Python side cuts a node
  off from `cp` while that node cannot reach a majority.

  Every cluster exists from the start, and has all nodes as its members. Its leader matters only
  to code that asks for it.
  """

  alias Scheduler.{Inside, StandIn, World}

  @server {__MODULE__, :cp}

  @doc """
  Serves the clusters of some nodes. `machine_of` returns the module for a cluster's name, or nil.
  After each command, `watch` gets a map of its `machine`, `sender`, `command` and `reply`.
  """
  def serve(nodes, machine_of, watch) do
    StandIn.Erlang.register(__MODULE__, self())
    :ets.insert(World, {__MODULE__, nodes, machine_of})
    loop(watch, 1)
  end

  defp loop(watch, index) do
    Inside.await(fn _ -> true end, :infinity)

    receive do
      {:"$gen_call", from, {:query, name, {module, function, arguments}}} ->
        reply(from, StandIn.Erlang.apply(module, function, arguments ++ [peek(name)]))
        loop(watch, index)

      {:"$gen_call", from, {:delete_cluster, name}} ->
        reply(from, Inside.erase({__MODULE__, name}))
        loop(watch, index)

      {:"$gen_call", {caller, _} = from, {_label, name, command}} ->
        module = machine(name)
        result = module.apply(meta(module, index), command, peek(name))
        Inside.put({__MODULE__, name}, elem(result, 0))
        sender = StandIn.Erlang.node(caller)
        watch.(%{machine: module, sender: sender, command: command, reply: elem(result, 1)})
        reply(from, elem(result, 1))
        loop(watch, index + 1)
    end
  end

  defp machine(name) do
    :ets.lookup_element(World, __MODULE__, 3).(name) ||
      Inside.give_up("the stand-in for Raft has no cluster #{inspect(name)}")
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
      [] -> machine(name).init(%{})
    end
  end

  # The functions of `:ra`, `:ra_counters`, `:ra_directory` and `:ra_leaderboard`

  def uid_of(_system, name), do: Atom.to_string(name)
  def restart_server(_system, _server), do: :ok
  def counters({name, _}, _fields), do: %{effective_machine_version: machine(name).version()}
  def lookup_members(name), do: for(node <- :ets.lookup_element(World, __MODULE__, 2), do: {name, node})

  def lookup_leader(name) do
    voters = for node <- Inside.request(:voters), do: {name, node}
    Enum.min_by(voters, &:erlang.phash2/1, fn -> :undefined end)
  end

  def members(location, _timeout \\ nil) do
    {name, node} = server = one_of(location)
    voters = Inside.request(:voters)

    if node in voters and Inside.here() in voters do
      {:ok, lookup_members(name), lookup_leader(name)}
    else
      {:timeout, server}
    end
  end

  def delete_cluster([{name, _} = server | _]) do
    case call(server, {:delete_cluster, name}, 5_000) do
      {:ok, _, leader} -> {:ok, leader}
      _silence -> {:error, :timeout}
    end
  end

  def process_command(location, command, timeout) do
    {name, _} = server = one_of(location)
    call(server, {elem(command, 0), name, command}, timeout)
  end

  def consistent_query(location, query, timeout) do
    {name, _} = server = one_of(location)
    call(server, {:query, name, query}, timeout)
  end

  def local_query({name, _} = server, query, _timeout \\ nil) do
    {:ok, {{0, 0}, query.(peek(name))}, server}
  end

  # Given a list of members, `ra` tries each.
  defp one_of([first | _] = servers) do
    voters = Inside.request(:voters)
    Enum.find(servers, first, fn {_, node} -> node in voters end)
  end

  defp one_of(server), do: server

  defp call(server, request, timeout) do
    {:ok, StandIn.Erlang.apply(:gen_server, :call, [@server, request, timeout]), server}
  catch
    :exit, {:timeout, _} -> {:timeout, server}
    :exit, {{:nodedown, _}, _} -> {:error, :nodedown}
  end
end
