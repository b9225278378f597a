defmodule Scheduler.World do
  @moduledoc """
  Several virtual nodes in one VM, with a virtual clock and a gate on every link between two nodes.

  Only one scheduled process runs at a time: the one whose last request the world has answered. It
  runs until it waits or exits. So nothing moves exactly when `ready` is empty, without any polling.
  Then the caller picks an event: a signal arrives on a link, or the earliest timer fires.
  """

  alias Scheduler.{Clock, Inside, Loader, Network, Signals}

  defstruct seed: 0,
            traced?: false,
            # Each living process, with its node, its name and its links
            processes: %{},
            # The node of each process, also after its death
            homes: %{},
            names: %{},
            monitors: %{},
            aliases: %{},
            monitors_made: 0,
            ready: :queue.new(),
            blocked: MapSet.new(),
            # The running process, unless it has got a message since it made its request
            without_mail: nil,
            # Nodes and pids that may not run, and those of their processes that want to
            frozen: MapSet.new(),
            parked: [],
            up: MapSet.new(),
            timers: %Clock{},
            network: %Network{},
            # How often a message with each label has arrived
            arrived: %{},
            # How many messages have arrived since none was left
            streak: 0,
            steps: 0,
            events: []

  @most_turns 200_000
  @glance_ms 1_000
  @most_glances 600

  def setup do
    Process.register(self(), __MODULE__)
    Process.flag(:min_heap_size, 100_000)
    for table <- [__MODULE__, Inside], do: :ets.new(table, [:named_table, :public])
    Clock.setup()
    %__MODULE__{}
  end

  def reset(world, seed, traced?) do
    Enum.each(Map.keys(world.processes), &destroy/1)
    Enum.each([__MODULE__, Inside], &:ets.delete_all_objects/1)
    if traced?, do: :ets.insert(__MODULE__, {:traced})
    Clock.set(0)
    %__MODULE__{seed: seed, traced?: traced?}
  end

  # Events

  def arrive(world, {from, to} = link, label) do
    {signal, network} = Network.pop(world.network, link)
    arrived = Map.update(world.arrived, label, 1, &(&1 + 1))
    world = %{world | network: network, arrived: arrived, steps: world.steps + 1}

    world =
      if world.traced? do
        record(world, to, %{kind: :message, from: from, label: label, text: Network.describe(signal)})
      else
        world
      end

    world |> Signals.accept(to, signal) |> settle()
  end

  def fire(world) do
    {action, timers} = Clock.fire(world.timers)
    world = %{world | timers: timers, steps: world.steps + 1}

    case action do
      {:wake, pid} -> world |> wake(pid) |> settle()
      {:send, node, to, message} -> world |> Signals.accept(node, {:message, to, message}) |> settle()
    end
  end

  @doc "Runs a function in a new process of a node."
  def launch(world, node, fun) do
    {_pid, world} = create(world, node, fun)
    settle(world)
  end

  # Faults, and their ends

  def start(world, node, boot), do: launch(%{world | up: MapSet.put(world.up, node)}, node, boot)

  @doc "The node's VM dies. Its files stay as they were written."
  def crash(world, node) do
    victims = for {pid, %{node: ^node}} <- world.processes, do: pid
    Enum.each(victims, &destroy/1)
    :ets.match_delete(__MODULE__, {{node, :_}, :_})
    world = Enum.reduce(victims, world, &forget(&2, &1))

    world = %{
      world
      | up: MapSet.delete(world.up, node),
        frozen: MapSet.delete(world.frozen, node),
        monitors: Map.reject(world.monitors, fn {_, monitor} -> monitor.home == node end),
        timers: Clock.cancel_if(world.timers, &match?({:send, ^node, _, _}, &1))
    }

    world.up |> Enum.sort() |> Enum.reduce(world, &Signals.disconnect(&2, node, &1)) |> settle()
  end

  def cut(world, a, b) do
    %{world | network: Network.cut(world.network, a, b)} |> Signals.disconnect(a, b) |> settle()
  end

  def join(world, a, b), do: %{world | network: Network.join(world.network, a, b)}

  def freeze(world, node), do: %{world | frozen: MapSet.put(world.frozen, node)}

  def stall(world, node, name) do
    %{world | frozen: Enum.into(named(world, node, name), world.frozen)}
  end

  def resume(world, node, name), do: unfreeze(world, named(world, node, name))

  @doc "Lets a node and all its processes run again."
  def thaw(world, node) do
    unfreeze(world, Enum.filter(world.frozen, &(&1 == node or world.homes[&1] == node)))
  end

  defp unfreeze(world, subjects) do
    ready = :queue.join(world.ready, :queue.from_list(Enum.reverse(world.parked)))
    frozen = MapSet.difference(world.frozen, MapSet.new(subjects))
    settle(%{world | frozen: frozen, ready: ready, parked: []})
  end

  def kill(world, node, name) do
    world |> named(node, name) |> Enum.reduce(world, &Signals.terminate(&2, &1, :killed)) |> settle()
  end

  defp named(world, node, name), do: List.wrap(world.names[{node, name}])

  # Running processes

  defp settle(world, turns \\ 0)

  defp settle(_world, @most_turns) do
    throw({:give_up, "the processes of a node keep each other busy, and never wait"})
  end

  defp settle(world, turns) do
    case :queue.out(world.ready) do
      {:empty, _} -> world
      {{:value, pid}, ready} -> %{world | ready: ready} |> take_turn(pid) |> settle(turns + 1)
    end
  end

  defp take_turn(world, pid) do
    cond do
      not is_map_key(world.processes, pid) -> world
      frozen?(world, pid) or frozen?(world, world.homes[pid]) -> %{world | parked: [pid | world.parked]}
      true -> answer(world, pid, :ok)
    end
  end

  defp frozen?(world, subject), do: MapSet.member?(world.frozen, subject)

  defp answer(world, pid, answer) do
    send(pid, {Inside.tag(), answer})
    listen(world, pid, 0)
  end

  defp listen(world, pid, glances) do
    receive do
      {:request, ^pid, told, request} -> %{world | without_mail: pid} |> hear(pid, told) |> serve(pid, request)
      {:last_words, ^pid, told} -> world |> hear(pid, told) |> listen(pid, glances)
      {:DOWN, _, :process, ^pid, reason} -> Signals.exited(world, pid, reason)
    after
      @glance_ms ->
        cond do
          waits_outside?(pid) -> give_up(pid, "a process waits outside the scheduler")
          glances == @most_glances -> give_up(pid, "a process computes without an end")
          true -> listen(world, pid, glances + 1)
        end
    end
  end

  # On a busy machine, a file, a module or a line of output can take long. Nothing else may wait.
  defp waits_outside?(pid) do
    case Process.info(pid, [:status, :current_function]) do
      [status: :waiting, current_function: {module, _, _}] ->
        module not in [Inside, :code_server, :erl_prim_loader, :erts_internal, :file, :gen, :io]

      _ ->
        false
    end
  end

  defp hear(world, _pid, told) when told in [:undefined, []], do: world

  defp hear(world, pid, [{:report, event} | earlier]) do
    world |> hear(pid, earlier) |> record(world.homes[pid], event)
  end

  defp hear(world, pid, [request | earlier]) do
    world |> hear(pid, earlier) |> Signals.serve(pid, request) |> elem(1)
  end

  defp serve(world, pid, :nothing), do: answer(world, pid, :ok)
  defp serve(%{without_mail: nil} = world, pid, {:block, _}), do: answer(world, pid, :ok)
  defp serve(world, pid, {:block, :infinity}), do: %{world | blocked: MapSet.put(world.blocked, pid)}

  defp serve(world, pid, {:block, deadline}) do
    timers = Clock.start(world.timers, pid, deadline, {:wake, pid})
    %{world | blocked: MapSet.put(world.blocked, pid), timers: timers}
  end

  defp serve(world, pid, :halt) do
    node = world.homes[pid]
    world |> record(node, %{kind: :halted}) |> crash(node)
  end

  defp serve(world, pid, {:spawn, node, fun}) do
    {child, world} = if node in world.up, do: create(world, node, fun), else: {nil, world}
    answer(world, pid, child)
  end

  defp serve(_world, pid, {:give_up, reason}), do: give_up(pid, reason)

  defp serve(world, pid, request) do
    {result, world} = Signals.serve(world, pid, request)
    if is_map_key(world.processes, pid), do: answer(world, pid, result), else: world
  end

  @doc "Ends the run without a verdict, and says where the process was."
  def give_up(pid, reason) do
    {:current_stacktrace, stack} = Process.info(pid, :current_stacktrace)

    case Enum.reject(stack, &String.starts_with?(inspect(elem(&1, 0)), ["Scheduler.", ":\"sched"])) do
      [caller | _] -> throw({:give_up, "#{reason}, in #{Exception.format_stacktrace_entry(caller)}"})
      [] -> throw({:give_up, reason})
    end
  end

  defp create(world, node, fun) do
    tag = Inside.tag()
    # The seed must not depend on other nodes, or else removing a move would change every later draw.
    seed = {world.seed, :erlang.phash2(node), Clock.now()}

    {pid, _monitor} =
      spawn_monitor(fn ->
        Process.flag(:error_handler, Loader)
        Process.put(tag, node)
        :rand.seed(:exsss, seed)

        receive do
          {^tag, _} -> Inside.live(fun)
        end
      end)

    processes = Map.put(world.processes, pid, %{node: node, name: nil, links: []})
    homes = Map.put(world.homes, pid, node)
    {pid, %{world | processes: processes, homes: homes, ready: :queue.in(pid, world.ready)}}
  end

  def destroy(pid) do
    Process.exit(pid, :kill)

    receive do
      {:DOWN, _, :process, ^pid, _} -> :ok
    end
  end

  def forget(world, pid) do
    {process, processes} = Map.pop!(world.processes, pid)

    %{
      world
      | processes: processes,
        names: Map.delete(world.names, {process.node, process.name}),
        blocked: MapSet.delete(world.blocked, pid),
        timers: Clock.cancel(world.timers, pid)
    }
  end

  def wake(%{without_mail: pid} = world, pid), do: wake(%{world | without_mail: nil}, pid)

  def wake(world, pid) do
    if MapSet.member?(world.blocked, pid) do
      %{
        world
        | blocked: MapSet.delete(world.blocked, pid),
          ready: :queue.in(pid, world.ready),
          timers: Clock.cancel(world.timers, pid)
      }
    else
      world
    end
  end

  def record(world, node, event) do
    %{world | events: [Map.merge(%{time: Clock.now(), node: node}, event) | world.events]}
  end
end
