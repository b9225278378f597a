defmodule Conform.Serve do
  @moduledoc """
  Answers the harness until it says goodbye.

  Each open frontend is a broker, and what `Conform.Journal` has kept for it.
  """

  alias Conform.{Binding, Build, Calls, Coverage, Effects, Held, Journal, Json, Preflight}
  alias Conform.{Runtime, State, Views, Wire, Write}
  @compile {:no_warn_undefined, Conform.Binding}

  def run do
    wire = Wire.open()
    found = Preflight.run()
    Coverage.start()
    Process.put(:tables, :ets.all())
    loop(wire, put_in(found.effects.wire, wire), %{})
  end

  defp loop(wire, found, frontends) do
    with line when is_binary(line) <- Wire.line(wire),
         message = Json.read(line),
         {answer, frontends} <- answer(message["type"], message, found, frontends) do
      Wire.say(wire, answer)
      loop(wire, found, frontends)
    end
  end

  defp answer("hello", _message, found, frontends), do: {welcome(found), frontends}

  defp answer("call", message, found, frontends) do
    %{"id" => id, "broker" => name, "op" => op, "args" => args} = message
    Effects.begin(found.effects, id)
    {before, kept} = Map.get(frontends, name, {nil, nil})

    case Calls.make(op, before, Map.put(args, :kept, kept), found.effects) do
      # A refused `open` has no broker to answer: what the name stood for, if anything, stays.
      {nil, reply} ->
        {said("reply", id, [value: reply] ++ shown(frontends[name], message, found)), frontends}

      {broker, reply} ->
        frontend = {Binding.update_view(broker, &Views.at_rest/1), Journal.kept(op, before, kept)}
        fields = [value: reply] ++ shown(frontend, message, found)
        {said("reply", id, fields), Map.put(frontends, name, frontend)}
    end
  rescue
    error ->
      IO.puts(:stderr, Exception.format(:error, error, __STACKTRACE__))
      {raised(message, error, __STACKTRACE__), frontends}
  catch
    what, reason -> {crash(message["id"], "#{what}", inspect(reason)), frontends}
  end

  defp answer("snapshot", message, found, frontends) do
    {broker, _kept} = frontends[message["broker"]]
    {said("state", message["id"], value: State.show(broker, found.opaque)), frontends}
  end

  defp answer("load", message, found, frontends) do
    args = Map.put(message["options"], "view", message["view"])
    {broker, _reply} = Calls.make("open", nil, args, found.effects)
    loaded = State.put(broker, message["state"], found.patterns, found.effects.patterns.segment)
    {said("ready", message["id"], []), Map.put(frontends, message["broker"], {loaded, nil})}
  end

  defp answer("fork", message, _found, frontends) do
    copied = Map.put(frontends, message["broker"], Held.copy(frontends[message["from"]]))
    {said("ready", message["id"], []), copied}
  end

  # A broker may own an ETS table, which outlives the value.
  defp answer("reset", message, _found, frontends) do
    for table <- :ets.all() -- Process.get(:tables),
        is_reference(table) and :ets.info(table, :owner) == self(),
        do: :ets.delete(table)

    ran = if frontends == %{} and !message["show"], do: [], else: Coverage.take()
    shown = if message["show"], do: [ran: Write.many(ran, &Write.text/1)], else: []
    {said("ready", message["id"], shown), %{}}
  end

  defp answer("bye", _, _, _), do: :bye

  defp shown(nil, _message, _found), do: []

  defp shown({broker, _kept} = frontend, message, found) do
    state = if message["show"], do: [state: State.show(broker, found.opaque)], else: []
    digest = if message["digest"], do: [digest: Write.text(Held.digest(frontend))], else: []
    state ++ digest
  end

  defp welcome(found) do
    misfits = if found.misfits == [], do: "", else: Preflight.out_of_date(found.misfits)

    Write.record(
      type: ~s("welcome"),
      protocol: "1",
      implementation: Write.text(implementation(found)),
      ops: Write.many(Calls.ops(), &Write.text/1),
      level: ~s("L3"),
      capabilities: capabilities(found),
      token: Write.text(Wire.token()),
      version: Write.text(Build.version() || ""),
      out_of_date: Write.text(misfits)
    )
  end

  defp implementation(found) do
    "Malachi.Broker in Elixir #{System.version()}, from #{Build.title()}" <>
      listed(", without ", Calls.lacking()) <> listed("; not compared: ", found.opaque)
  end

  defp listed(_lead, []), do: ""
  defp listed(lead, names), do: lead <> Enum.join(names, ", ")

  defp capabilities(found) do
    Write.record(
      view: ~s("log"),
      clock: ~s("opaque"),
      position: ~s("phash2"),
      placement: ~s("phash2"),
      opaque: Write.many(found.opaque, &Write.text/1),
      brokers: "1000000",
      unseen: if(Runtime.bound?(:apply_command, 3), do: "[]", else: ~s(["fetch-topic"])),
      exports: Write.many(Coverage.exports(), &Write.text/1),
      defensive: "false",
      fork: "true",
      show: "true",
      load: Write.flag(found.patterns != nil)
    )
  end

  # What a function's guards turn down is an argument outside its domain. An exception of the
  # adapter's own code is never such a refusal.
  defp raised(%{"id" => id, "op" => op}, %module{} = error, stacktrace) do
    cond do
      Runtime.own?(error, stacktrace) ->
        crash(id, "adapter", Preflight.out_of_date([Preflight.misfit(op, error)]))

      module in [ArgumentError, FunctionClauseError] ->
        crash(id, "argument", "#{inspect(module)}: #{Exception.message(error)}")

      true ->
        crash(id, inspect(module), Exception.message(error))
    end
  end

  defp crash(id, kind, text),
    do: said("crash", id, kind: Write.text(kind), message: Write.text(text))

  defp said(type, id, fields) do
    Write.record([{"type", Write.text(type)}, {"id", Integer.to_string(id)} | fields])
  end
end
