defmodule Scheduler.Session do
  @moduledoc """
  Takes commands from Python, and answers each with what has happened.

  A command is an Erlang term and an answer is JSON, so that each side needs only an encoder. Both
  follow their length, in four bytes. The clauses of `execute/3` are the commands.

  The module `Scheduler.Driver` knows the system under test, and runs under the scheduler:

    * `control_plane(setup)` runs on the node `cp`;
    * `boot(setup, directory)` runs a node, and reports `ready` once that takes requests;
    * `request(setup, request)` runs a client's request on a node, and reports its `answer`;
    * `audit(setup)` reports the segments and their copies, without sending a message;
    * `server(role)` is the registered name of a node's server, such as its `store`.
  """

  alias Scheduler.{Clock, Disk, Driver, Inside, Loader, Network, World}

  @compile {:no_warn_undefined, Driver}

  # The order of atoms in a map depends on when they were made, so these exist from the start.
  @nodes Map.new(~w(cp n1 n2 n3 n4 n5)a, &{Atom.to_string(&1), &1})
  # After so many messages without a lull, each further one takes time.
  @most_at_once 1_000
  @lag_ms 2

  def main([cache, data | beams]) do
    :logger.set_primary_config(:level, :none)
    Loader.setup(beams, cache)
    # Python reads these two, so whatever the tested code prints cannot get between the answers.
    [input, output] = for name <- ~w(IN OUT), do: String.to_integer(System.get_env("SCHEDULER_#{name}"))
    port = Port.open({:fd, input, output}, [:binary, :eof, packet: 4])
    serve(port, World.setup(), %{root: data})
  end

  defp serve(port, world, setup) do
    receive do
      {^port, {:data, bytes}} ->
        command = :erlang.binary_to_term(bytes)
        setup = with_setup(command, setup)
        {answer, world} = attempt(command, world, setup)
        Port.command(port, json(answer))
        serve(port, world, setup)

      {^port, :eof} ->
        System.halt(0)
    end
  end

  defp with_setup(["reset", given], %{root: root}) do
    settings = for {key, value} <- Enum.sort(given["settings"]), do: {String.to_atom(key), value}
    %{root: root, nodes: Enum.map(given["nodes"], &@nodes[&1]), topic: given["topic"], settings: settings}
  end

  defp with_setup(_command, setup), do: setup

  defp attempt(command, world, setup) do
    {stop, world} =
      case execute(command, world, setup) do
        {_stop, _world} = stopped -> stopped
        world -> {nil, world}
      end

    waiting = for {{from, to}, label} <- Network.waiting(world.network), do: [from, to, label]
    events = Enum.reverse(world.events)
    answer = %{time: Clock.now(), steps: world.steps, waiting: waiting, events: events, stop: stop}
    {answer, %{world | events: []}}
  catch
    {:give_up, reason} -> {%{undecided: reason}, world}
  end

  defp execute(["reset", given], world, setup) do
    world = World.reset(world, given["seed"], given["traced"])
    File.rm_rf!(setup.root)
    World.start(world, :cp, driven(fn -> Driver.control_plane(setup) end))
  end

  defp execute(["start", node], world, setup) do
    World.start(world, @nodes[node], driven(fn -> Driver.boot(setup, Path.join(setup.root, node)) end))
  end

  defp execute(["request", node, request], world, setup) do
    request = Map.put(request, "topic", setup.topic)
    World.launch(world, @nodes[node], driven(fn -> Driver.request(setup, request) end))
  end

  defp execute(["audit"], world, setup) do
    World.launch(world, :cp, driven(fn -> Driver.audit(setup) end))
  end

  defp execute(["run", limits], world, _setup) do
    held = for [from, to] <- limits["held"], do: {@nodes[from], @nodes[to]}

    run(world, %{
      deadline: Clock.now() + limits["ms"],
      first_step: world.steps,
      arrived: world.arrived,
      held: held,
      priorities: limits["priorities"],
      stop: limits["stop"]
    })
  end

  defp execute(["deliver", from, to], world, _setup) do
    {link, label} = List.keyfind(Network.waiting(world.network), {@nodes[from], @nodes[to]}, 0)
    World.arrive(world, link, label)
  end

  defp execute(["entered"], world, _setup) do
    {clauses, times} = :lists.unzip(:ets.tab2list(Inside))
    World.record(world, :cp, %{branches: clauses, times: times})
  end

  defp execute(["slow", labels], world, _), do: put_in(world.network.slow, labels)
  defp execute(["crash", node], world, _), do: World.crash(world, @nodes[node])
  defp execute(["freeze", node], world, _), do: World.freeze(world, @nodes[node])
  defp execute(["thaw", node], world, _), do: World.thaw(world, @nodes[node])
  defp execute(["cut", a, b], world, _), do: World.cut(world, @nodes[a], @nodes[b])
  defp execute(["join", a, b], world, _), do: World.join(world, @nodes[a], @nodes[b])
  defp execute(["stall", node, role], world, _), do: World.stall(world, @nodes[node], server(role))
  defp execute(["resume", node, role], world, _), do: World.resume(world, @nodes[node], server(role))
  defp execute(["kill", node, role], world, _), do: World.kill(world, @nodes[node], server(role))

  defp execute(["lose_power", node], world, _setup) do
    Disk.lose_power(@nodes[node])
    world
  end

  defp execute(["wipe", node], world, setup) do
    File.rm_rf!(Path.join(setup.root, node))
    Disk.note_change(@nodes[node])
    world
  end

  defp execute(["damage", node, text], world, setup) do
    Disk.damage(Path.join(setup.root, node), text)
    Disk.note_change(@nodes[node])
    world
  end

  defp server(role) do
    Loader.load(Driver)
    Driver.server(role)
  end

  # An error in the driver says that it does not fit the code, and nothing about that code.
  defp driven(fun) do
    fn ->
      try do
        fun.()
      rescue
        error ->
          place = Exception.format_stacktrace_entry(hd(__STACKTRACE__))
          Inside.give_up("the driver does not fit this code: #{Exception.message(error)} (#{place})")
      end
    end
  end

  # Delivers messages while there are any, and otherwise fires the next timer.
  defp run(world, limits) do
    next = next_message(world, limits)

    cond do
      stop?(limits.stop, next, world, limits) ->
        {stop_at(next, world, limits), world}

      next != nil and (world.streak < @most_at_once or lag(world, limits)) ->
        {link, label} = next
        %{world | streak: world.streak + 1} |> World.arrive(link, label) |> run(limits)

      Clock.next_time(world.timers) <= limits.deadline ->
        %{world | streak: if(next, do: world.streak, else: 0)} |> World.fire() |> run(limits)

      true ->
        Clock.set(limits.deadline)
        world
    end
  end

  # Nodes that answer each other without an end must not stop the clock, since a timeout may end that.
  # Returns whether a message's time has passed, which it does only if nothing else is due first.
  defp lag(world, limits) do
    arrival = Clock.now() + @lag_ms
    arrival <= limits.deadline and arrival <= Clock.next_time(world.timers) and Clock.set(arrival) == :ok
  end

  # With priorities, each link has a fixed rank, as each thread has in PCT. Otherwise age decides.
  defp next_message(world, limits) do
    open = world.network |> Network.waiting() |> Enum.reject(fn {link, _} -> link in limits.held end)

    if limits.priorities == 0 or open == [] do
      List.first(open)
    else
      Enum.min_by(open, fn {link, _} -> :erlang.phash2({limits.priorities, link}) end)
    end
  end

  defp stop?(["steps", count], _next, world, limits), do: world.steps - limits.first_step >= count

  defp stop?(["label", label, count], {_, label}, world, limits) do
    arrivals(world, limits, label) + 1 >= count
  end

  # The more often a label has arrived, the less likely is a stop at it.
  defp stop?(["rare", seed, routine], {_, label}, world, _limits) do
    odds = 3 + Map.get(world.arrived, label, 0)
    label not in routine and :erlang.phash2({seed, world.steps}, odds) == 0
  end

  defp stop?(_stop, _next, _world, _limits), do: false

  defp stop_at(nil, _world, _limits), do: nil

  defp stop_at({{from, to}, label}, world, limits) do
    [from, to, label, arrivals(world, limits, label) + 1]
  end

  defp arrivals(world, limits, label) do
    Map.get(world.arrived, label, 0) - Map.get(limits.arrived, label, 0)
  end

  # Elixir has a module for JSON only since 1.18.
  defp json(nil), do: "null"
  defp json(value) when is_boolean(value), do: Atom.to_string(value)
  defp json(number) when is_integer(number), do: Integer.to_string(number)
  defp json(atom) when is_atom(atom), do: json(Atom.to_string(atom))
  defp json(text) when is_binary(text), do: [?", if(plain?(text), do: text, else: escaped(text)), ?"]
  defp json(list) when is_list(list), do: [?[, Enum.map_intersperse(list, ?,, &json/1), ?]]

  defp json(map) when is_map(map) do
    field = fn {key, value} -> [json(if is_integer(key), do: Integer.to_string(key), else: key), ?:, json(value)] end
    [?{, Enum.map_intersperse(map, ?,, field), ?}]
  end

  defguardp is_special(byte) when byte < 32 or byte in [?", ?\\]

  defp plain?(<<byte, rest::binary>>), do: not is_special(byte) and plain?(rest)
  defp plain?(<<>>), do: true

  defp escaped(text), do: for(<<byte <- text>>, do: escape(byte))
  defp escape(byte) when is_special(byte), do: ["\\u00", Base.encode16(<<byte>>)]
  defp escape(byte), do: byte
end
