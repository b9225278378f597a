defmodule Conform.Effects do
  @moduledoc """
  The functions that a broker is given: each asks the harness, and waits.

  Without a wire, as in the preflight, they write the same requests and answer them themselves.
  """

  import Conform.Runtime, only: [call: 2, bound?: 2]
  alias Conform.{Binding, Given, Json, Log, Views, Wire, Write}
  @compile {:no_warn_undefined, Conform.Binding}

  # `form` is the index of the binding's replicate function that fits. `patterns` has a roll and a
  # listed segment of the checkout's own, whose further fields those from the wire get too.
  defstruct [:wire, :counts, form: 0, patterns: %{roll: %{}, segment: %{}}]

  def new, do: %__MODULE__{counts: :counters.new(2, [])}

  @doc "Effects belong to this call from now on, and are counted from 1."
  def begin(effects, call) do
    :counters.put(effects.counts, 1, call)
    :counters.put(effects.counts, 2, 0)
  end

  @doc "In the preflight, what the callbacks have answered since this was last asked."
  def take_answers, do: Process.delete(:answers) || []

  defp noted(answer, %{wire: nil}) do
    Process.put(:answers, [answer | take_answers()])
    answer
  end

  defp noted(answer, _effects), do: answer

  defp ask(%{wire: nil}, "replicate", _args), do: {:variant, "ok", 0}
  defp ask(%{wire: nil}, kind, _args) when kind in ["policy", "fetch"], do: nil
  defp ask(%{wire: nil}, "read", _args), do: {:variant, "eof", {}}

  defp ask(effects, kind, args) do
    :counters.add(effects.counts, 2, 1)

    Wire.say(
      effects.wire,
      Write.record(
        type: ~s("effect"),
        id: Integer.to_string(:counters.get(effects.counts, 2)),
        call: Integer.to_string(:counters.get(effects.counts, 1)),
        kind: [?", kind, ?"],
        args: Write.record(args)
      )
    )

    case Wire.line(effects.wire) do
      line when is_binary(line) -> Json.read(line)["value"]
      _gone -> System.halt(1)
    end
  end

  def command_fun(%{wire: nil} = effects) do
    fn view, topic, command ->
      [carried] = Given.commands([read_back(Write.command(Binding.plain_command(command)))])
      {next, reply} = call(:command, [view, topic, command])
      check_refusal(next, topic, command, carried)
      noted(applied(effects, view, topic, command, noted(reply, effects)), effects)
    end
  end

  def command_fun(effects) do
    fn view, topic, command ->
      plain = Binding.plain_command(command)
      answer = ask(effects, "command", command: Write.command(plain))
      reply = Given.answer(answer["reply"])

      {view, reply} =
        case answer["view"] do
          {:variant, "keep", {}} -> answered(view, topic, command, reply)
          {:variant, "set", told} -> answered(Views.made(told), topic, command, reply)
          {:variant, "apply", {}} -> applied(effects, view, topic, command, reply)
        end

      {Views.after_reply(view, plain, reply), reply}
    end
  end

  # The checkout refuses most commands when they come twice. If that refusal does not survive the
  # way to the harness and back, the broker would be tested on replies that it no longer gets.
  # A refusal for an argument that the protocol does not carry replaces none of the harness's.
  defp check_refusal(view, topic, command, carried) do
    with {_view, {:error, reason} = own} <- call(:command, [view, topic, command]),
         {_view, {:error, _reason}} <- call(:command, [view, topic, carried]),
         plain = Given.answer(read_back(Write.error(reason))),
         false <- with_details(plain, fn -> view end, topic, command) == own do
      raise "`plain_refusal` and `own_refusal` do not translate #{inspect(reason, limit: 4)}"
    end
  end

  defp read_back(written), do: Json.read(IO.iodata_to_binary(written))

  defp answered(view, topic, command, reply),
    do: {view, with_details(reply, fn -> view end, topic, command)}

  defp applied(effects, view, topic, command, reply) do
    own = fn -> elem(call(:command, [view, topic, command]), 0) end

    fetch = fn ->
      if told = ask(effects, "fetch", topic: Write.text(topic)),
        do: Views.made(told),
        else: own.()
    end

    reply = with_details(reply, fetch, topic, command)

    if bound?(:apply_command, 3),
      do: Log.applied(view, topic, command, reply, fetch),
      else: {own.(), reply}
  end

  # The harness gives only the reason of a refusal. Any details come from the checkout's own
  # machine, which refuses the command again in the log's state.
  defp with_details({:error, reason}, log, topic, command) do
    decide = fn -> elem(call(:command, [log.(), topic, command]), 1) end
    {:error, Binding.own_refusal(command, reason, decide)}
  end

  defp with_details(reply, _log, _topic, _command), do: reply

  @doc "The replicate function in each form that the binding has."
  def replicate_funs(effects), do: Binding.replicate_funs(replicate(effects))

  def replicate_fun(effects), do: Enum.at(replicate_funs(effects), effects.form)

  defp replicate(effects) do
    fn primary, segment, replicas, base, records ->
      asked = [
        primary: Write.text(primary),
        segment: Write.segment_id(segment),
        replica_set: Write.brokers(replicas),
        base_offset: Write.integer(base),
        records: Write.records(records)
      ]

      noted(Given.answer(ask(effects, "replicate", asked)), effects)
    end
  end

  def read_fun(effects) do
    fn primary, segment, offset, max ->
      asked = [
        primary: Write.text(primary),
        segment: Write.segment_id(segment),
        offset: Write.integer(offset),
        max: Write.integer(max)
      ]

      case Given.answer(ask(effects, "read", asked)) do
        {:ok, records} -> {:ok, Given.records(records)}
        other -> noted(other, effects)
      end
    end
  end

  # Recordings of the broker show `spread_by` at the top of a policy, and its document does not say.
  def find_policy(effects) do
    fn name ->
      case name && ask(effects, "policy", name: Write.text(name)) do
        nil -> noted(nil, effects)
        %{"spread_by" => by} -> %{spread_by: by, placement: %{spread_by: by}}
      end
    end
  end
end
