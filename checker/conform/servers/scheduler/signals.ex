defmodule Scheduler.Signals do
  @moduledoc """
  Messages, names, links, monitors, aliases and timers, as the VM has them.

  A signal within a node takes effect at once. One to another node waits in `Scheduler.Network`.
  """

  alias Scheduler.{Clock, Network, World}

  @badarg {:raise, :badarg}

  @doc "Performs the request of a process. Returns the answer, and the new world."
  def serve(world, pid, {:send, to, message}) do
    here = world.homes[pid]

    if is_atom(to) and not is_map_key(world.names, {here, to}) do
      {@badarg, world}
    else
      {:ok, route(world, here, home_of(world, to, here), {:message, to, message})}
    end
  end

  def serve(world, pid, {:monitor, reference, item, options}) do
    here = world.homes[pid]
    there = home_of(world, item, here)

    monitor = %{
      owner: pid,
      home: here,
      there: there,
      item: if(is_atom(item), do: {item, here}, else: item),
      target: find(world, there, item),
      tag: options[:tag] || :DOWN,
      number: world.monitors_made
    }

    monitors = Map.put(world.monitors, reference, monitor)
    world = %{world | monitors: monitors, monitors_made: world.monitors_made + 1}
    world = if mode = options[:alias], do: put_in(world.aliases[reference], {pid, mode}), else: world

    # A monitor takes effect at once, so that a call is one event and not two.
    cond do
      not connected?(world, here, there) ->
        {reference, accept(world, here, {:down, reference, :noconnection})}

      monitor.target == nil ->
        {reference, route(world, there, here, {:down, reference, :noproc})}

      true ->
        {reference, world}
    end
  end

  def serve(world, _pid, {:demonitor, reference}) do
    {is_map_key(world.monitors, reference), demonitor(world, reference)}
  end

  def serve(world, pid, {:alias, mode}) do
    reference = make_ref()
    {reference, put_in(world.aliases[reference], {pid, mode})}
  end

  def serve(world, _pid, {:unalias, reference}) do
    {is_map_key(world.aliases, reference), unalias(world, reference)}
  end

  def serve(world, pid, {:link, other}) do
    cond do
      home_of(world, other, world.homes[pid]) != world.homes[pid] ->
        World.give_up(pid, "a link between two nodes would escape the scheduler")

      is_map_key(world.processes, other) ->
        {true, world |> add_link(pid, other) |> add_link(other, pid)}

      traps_exits?(pid) ->
        {true, deliver(world, pid, {:EXIT, other, :noproc})}

      true ->
        {{:raise, :noproc}, world}
    end
  end

  def serve(world, pid, {:unlink, other}) do
    {true, world |> remove_link(pid, other) |> remove_link(other, pid)}
  end

  def serve(world, pid, {:exit, other, reason}) do
    cond do
      not is_map_key(world.processes, other) ->
        {true, world}

      world.homes[other] != world.homes[pid] ->
        World.give_up(pid, "an exit signal to another node would escape the scheduler")

      reason == :kill ->
        {true, terminate(world, other, :killed)}

      other == pid and not traps_exits?(pid) ->
        {true, terminate(world, pid, reason)}

      true ->
        {true, exit_signal(world, pid, other, reason)}
    end
  end

  def serve(world, pid, {:register, name, other}) do
    key = {world.homes[pid], name}

    if is_map_key(world.names, key) or not match?(%{name: nil}, world.processes[other]) do
      {@badarg, world}
    else
      world = put_in(world.processes[other].name, name)
      {true, put_in(world.names[key], other)}
    end
  end

  def serve(world, pid, {:unregister, name}) do
    case Map.pop(world.names, {world.homes[pid], name}) do
      {nil, _} -> {@badarg, world}
      {other, names} -> {true, %{put_in(world.processes[other].name, nil) | names: names}}
    end
  end

  def serve(world, pid, {:whereis, name}) do
    {Map.get(world.names, {world.homes[pid], name}, :undefined), world}
  end

  def serve(world, _pid, {:name, other}) do
    case world.processes do
      %{^other => process} -> {{:ok, process.name}, world}
      _ -> {:dead, world}
    end
  end

  def serve(world, pid, {:node, other}), do: {home_of(world, other, world.homes[pid]), world}

  def serve(world, pid, :nodes) do
    here = world.homes[pid]
    others = Enum.sort(world.up) -- [here, :cp]
    {Enum.filter(others, &connected?(world, here, &1)), world}
  end

  def serve(world, _pid, :voters) do
    running = world.up |> MapSet.difference(world.frozen) |> MapSet.delete(:cp)
    {Enum.filter(running, &connected?(world, &1, :cp)), world}
  end

  def serve(world, pid, {:timer, time, reference, to, message}) do
    action = {:send, world.homes[pid], to, message}
    {reference, %{world | timers: Clock.start(world.timers, reference, time, action)}}
  end

  def serve(world, _pid, {:read_timer, reference}), do: {Clock.left(world.timers, reference), world}

  def serve(world, _pid, {:cancel_timer, reference}) do
    {Clock.left(world.timers, reference), %{world | timers: Clock.cancel(world.timers, reference)}}
  end

  # Exits

  @doc "Ends a process from outside."
  def terminate(world, pid, reason) do
    World.destroy(pid)
    exited(world, pid, reason)
  end

  @doc "Tells the links and monitors of a process that it has ended."
  def exited(world, pid, reason) do
    %{node: node, name: name, links: links} = world.processes[pid]
    world = world |> note_crash(node, name, reason) |> World.forget(pid)

    world =
      Enum.reduce(links, world, fn other, world ->
        world |> remove_link(other, pid) |> exit_signal(pid, other, reason)
      end)

    monitors = Map.reject(world.monitors, fn {_, monitor} -> monitor.owner == pid end)
    world = %{world | monitors: monitors}

    for {reference, monitor} <- monitors_in_order(world, &(&1.target == pid)), reduce: world do
      world -> route(world, node, monitor.home, {:down, reference, reason})
    end
  end

  defp note_crash(world, _node, _name, reason) when reason in [:normal, :shutdown, :killed], do: world
  defp note_crash(world, _node, _name, {:shutdown, _}), do: world

  defp note_crash(world, node, name, reason) do
    World.record(world, node, %{kind: :crashed, name: name && inspect(name), reason: crash_text(reason)})
  end

  defp crash_text({error, [{_, _, _, _} = place | _]}) do
    {module, name, arguments, location} = place
    arity = if is_list(arguments), do: length(arguments), else: arguments
    "#{Network.brief(error)} in #{Exception.format_stacktrace_entry({module, name, arity, location})}"
  end

  defp crash_text(reason), do: Network.brief(reason)

  defp exit_signal(world, from, to, reason) do
    cond do
      not is_map_key(world.processes, to) -> world
      traps_exits?(to) -> deliver(world, to, {:EXIT, from, reason})
      reason == :normal -> world
      true -> terminate(world, to, reason)
    end
  end

  defp traps_exits?(pid), do: Process.info(pid, :trap_exit) == {:trap_exit, true}

  defp add_link(world, pid, other) do
    update_in(world.processes[pid].links, &if(other in &1, do: &1, else: &1 ++ [other]))
  end

  defp remove_link(world, pid, other) when is_map_key(world.processes, pid) do
    update_in(world.processes[pid].links, &List.delete(&1, other))
  end

  defp remove_link(world, _dead, _other), do: world

  # Routing

  defp route(world, node, node, signal) do
    if Network.slow?(world.network, signal),
      do: %{world | network: Network.push(world.network, {node, node}, signal)},
      else: accept(world, node, signal)
  end

  defp route(world, from, to, signal) do
    if connected?(world, from, to) do
      %{world | network: Network.push(world.network, {from, to}, signal)}
    else
      world
    end
  end

  @doc "Lets a signal take effect on the node at which it has arrived."
  def accept(world, _node, {:message, reference, message}) when is_reference(reference) do
    case world.aliases[reference] do
      nil -> world
      {pid, :reply_demonitor} -> world |> demonitor(reference) |> deliver(pid, message)
      {pid, :reply} -> world |> unalias(reference) |> deliver(pid, message)
      {pid, _mode} -> deliver(world, pid, message)
    end
  end

  def accept(world, node, {:message, to, message}), do: deliver(world, find(world, node, to), message)

  def accept(world, _node, {:down, reference, reason}) do
    case world.monitors[reference] do
      nil ->
        world

      monitor ->
        message = {monitor.tag, reference, :process, monitor.item, reason}
        world |> demonitor(reference) |> deliver(monitor.owner, message)
    end
  end

  @doc "A connection breaks: its signals are lost, and the monitors across it fire."
  def disconnect(world, a, b) do
    broken = monitors_in_order(world, &({&1.home, &1.there} in [{a, b}, {b, a}]))
    world = %{world | network: Network.drop(world.network, a, b)}

    for {reference, monitor} <- broken, reduce: world do
      world -> accept(world, monitor.home, {:down, reference, :noconnection})
    end
  end

  defp deliver(world, pid, message) when is_map_key(world.processes, pid) do
    send(pid, message)
    World.wake(world, pid)
  end

  defp deliver(world, _dead, _message), do: world

  # A map's order depends on its references, which differ from run to run.
  defp monitors_in_order(world, test) do
    world.monitors
    |> Enum.filter(fn {_, monitor} -> test.(monitor) end)
    |> Enum.sort_by(fn {_, monitor} -> monitor.number end)
  end

  defp demonitor(world, reference) do
    world = %{world | monitors: Map.delete(world.monitors, reference)}

    case world.aliases[reference] do
      {_, mode} when mode in [:demonitor, :reply_demonitor] -> unalias(world, reference)
      _ -> world
    end
  end

  defp unalias(world, reference), do: %{world | aliases: Map.delete(world.aliases, reference)}

  defp home_of(_world, {_name, node}, _here), do: node
  defp home_of(world, pid, here) when is_pid(pid), do: Map.get(world.homes, pid, here)

  defp home_of(world, name_or_alias, here) do
    case world.aliases[name_or_alias] do
      {pid, _mode} -> world.homes[pid]
      nil -> here
    end
  end

  defp find(world, node, {name, _node}), do: world.names[{node, name}]
  defp find(world, node, name) when is_atom(name), do: world.names[{node, name}]
  defp find(world, _node, pid), do: if(is_map_key(world.processes, pid), do: pid)

  defp connected?(world, from, to) do
    MapSet.member?(world.up, to) and not Network.cut?(world.network, from, to)
  end
end
