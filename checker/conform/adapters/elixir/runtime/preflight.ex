defmodule Conform.Preflight do
  @moduledoc """
  Finds out before the first scenario whether the binding still fits the checkout.

  It looks for each function that the binding calls, and then makes every call once on a small
  broker. What the binding cannot make or translate is a *misfit*, and says nothing about the
  checkout. Any other exception is left to the scenarios, which fail.

  It also learns how the checkout holds its state. A part that cannot be shown is *opaque*, which
  leaves the rest to be compared.
  """

  alias Conform.{Binding, Build, Calls, Effects, Held, Runtime, State, Views, Write}
  @compile {:no_warn_undefined, Conform.Binding}

  defstruct [:effects, :patterns, misfits: [], opaque: []]

  @most_named 4

  @range {"probe", 0}
  @segment {@range, 0}
  @log {:variant, "log", %{"ring" => [{0, "vnode_0"}], "commands" => []}}
  @record %{"key" => "key", "value" => "value", "headers" => [], "timestamp" => 0}
  @roll %{"range_id" => @range, "segment_id" => @segment, "primary" => "probe"}

  # The arguments of all calls, as they come from the wire.
  @args %{
    "attributes" => %{},
    "bits" => 1,
    "broker_attributes" => %{},
    "brokers" => ["probe"],
    "byte_size" => 1,
    "commands" => [{:variant, "delete_segment", %{"segment_id" => @segment}}],
    "cursor" => {:variant, "start", {}},
    "end_offset" => 1,
    "first" => @range,
    "group" => "group",
    "last" => 0,
    "max" => 1,
    "min_seq" => 0,
    "next_offset" => 1,
    "now" => 0,
    "offset" => 0,
    "placement_policy" => "soft",
    "policy" => "policy",
    "positions" => %{@range => {:variant, "start", {}}},
    "range" => @range,
    "records" => [@record],
    "retry_after" => 0,
    "roll" => Map.put(@roll, "start_offset", 0),
    "sealed_at" => 0,
    "second" => {"probe", 1},
    "segment" => @segment,
    "segment_max_bytes" => 1,
    "segments" => %{},
    "topic" => "probe",
    "unreachable" => [],
    "view" => @log,
    "window" => 1
  }

  @own_args %{"consume_ready" => %{"cursor" => {0, 0}}}

  # After these calls, every part of the state holds something.
  @uses [
    {"open", %{}},
    {"journal", %{}},
    {"create_topic", %{}},
    {"commit_offset", %{}},
    {"produce", %{}},
    {"fences_to_send", %{}},
    {"seed_unrecovered_range", %{"range" => {"probe", 1}}}
  ]

  @doc "Returns what was found. Ends the program if the build lacks a module."
  def run do
    effects = Effects.new()

    with [] <- Enum.flat_map(Binding.__uses__(), &missing/1) ++ record_misfits(),
         effects = %{effects | form: replicate_form(effects)},
         {:ok, broker} <- filled_broker(effects),
         effects = %{effects | patterns: patterns(broker)},
         [] <- Enum.flat_map(Calls.ops(), &misfits(&1, broker, effects)),
         [] <- clocks(broker, effects) do
      opaque = State.opaque(broker) ++ if(shows_moves?(effects), do: [], else: ["migrating"])
      patterns = if opaque == [], do: State.patterns(broker)
      %__MODULE__{effects: effects, opaque: opaque, patterns: patterns}
    else
      misfits -> %__MODULE__{effects: effects, misfits: misfits}
    end
  end

  @doc "Says what does not fit, between which versions, and what to do."
  def out_of_date(misfits) do
    {file, written_for} = Binding.__origin__()
    {named, others} = Enum.split(Enum.uniq(misfits), @most_named)
    more = if others == [], do: [], else: ["and #{length(others)} more"]

    "#{Enum.join(named ++ more, "; ")}. #{file} was written for Malachi #{written_for}, and " <>
      "the checkout is #{Build.version() || "of an unknown version"}. Edit #{file}, or " <>
      "delete it and run `conform init --lang elixir` with a newer malachi-model"
  end

  @doc "Describes an exception that the adapter itself has raised in a call."
  def misfit(op, error) do
    said = if is_exception(error), do: Exception.message(error), else: inspect(error)
    said = String.slice(Enum.join(String.split(said), " "), 0, 200)
    "cannot translate `#{Calls.function(op)}`: " <> reason(error, said)
  end

  defp reason(%BadArityError{args: args}, _), do: "it calls back with #{length(args)} arguments"
  defp reason(_error, said), do: said

  defp missing(%{caller: caller, line: line, callee: {module, name, arity}}) do
    arities = Runtime.arities(module, name)
    own = Enum.map_join(arities, " and ", &"#{name}/#{&1}")
    calls = "`#{caller}` in line #{line} calls #{Exception.format_mfa(module, name, arity)}"

    cond do
      arity in arities -> []
      arities == [] -> ["#{calls}, which the checkout lacks"]
      true -> ["#{calls}, but the checkout has #{own}"]
    end
  end

  defp record_misfits do
    Conform.Given.records([@record])
    []
  rescue
    error -> ["cannot translate `record`: " <> Exception.message(error)]
  end

  # No export shows with how many arguments a function is called back, so each form is tried.
  defp replicate_form(effects) do
    forms = 0..(length(Effects.replicate_funs(effects)) - 1)

    Enum.find(forms, 0, fn form ->
      match?({:ok, _}, filled_broker(%{effects | form: form}))
    end)
  end

  defp filled_broker(effects) do
    for {op, own} <- @uses, op in Calls.ops(), reduce: {:ok, nil} do
      {:ok, broker} -> tried(op, broker, Map.merge(@args, own), effects)
      misfits -> misfits
    end
  end

  # A search would end at such a field only after minutes, and could not name it.
  defp clocks(broker, effects) do
    Process.sleep(2)

    with {:ok, later} <- filled_broker(effects) do
      for field <- Held.unequal_fields(broker, later) do
        "the same calls leave another `#{field}` each time, which the binding has to set, " <>
          "or to list in `ignored_fields`"
      end
    end
  end

  defp misfits(op, broker, effects) do
    with {:ok, _} <- tried(op, broker, Map.merge(@args, @own_args[op] || %{}), effects), do: []
  end

  # Returns the broker after a call, or else a list with the misfit.
  defp tried(op, broker, args, effects) do
    Effects.take_answers()
    {after_call, reply} = Calls.make(op, broker, args, effects)
    IO.iodata_length(reply)

    if after_call,
      do: {:ok, Binding.update_view(after_call, &Views.at_rest/1)},
      else: ["`open` refuses the options that it gets"]
  catch
    kind, reason ->
      error = Exception.normalize(kind, reason, __STACKTRACE__)

      cond do
        Runtime.own?(error, __STACKTRACE__) -> [misfit(op, error)]
        is_struct(error, UndefinedFunctionError) -> Build.lacks("function " <> undefined(error))
        broker == nil or refuses_arguments?(op, error) -> [misfit(op, error)]
        refuses_answer?(error) -> [misfit(op, error) <> ", which a callback has answered"]
        true -> {:ok, broker}
      end
  end

  defp undefined(error), do: Exception.format_mfa(error.module, error.function, error.arity)

  # The arguments here are ordinary ones, so the function wants them in another form.
  defp refuses_arguments?(op, %FunctionClauseError{function: name}) do
    Enum.any?(
      Binding.__uses__(),
      &(&1.caller == Calls.function(op) and elem(&1.callee, 1) == name)
    )
  end

  defp refuses_arguments?(_op, _error), do: false

  # Likewise for a callback's answer, perhaps as the binding has wrapped it.
  defp refuses_answer?(%kind{term: term})
       when kind in [CaseClauseError, MatchError, WithClauseError],
       do: Enum.any?(Effects.take_answers(), &(term in [&1, {:ok, &1}]))

  defp refuses_answer?(_error), do: false

  defp patterns(broker) do
    %{
      roll: only_value(fn -> Binding.part(broker, :rolling) end),
      segment: only_value(fn -> Runtime.call(:metadata, [broker]).segments end)
    }
  end

  defp only_value(get) do
    [%{} = value] = Map.values(get.())
    value
  rescue
    _ -> %{}
  end

  # A merged view may leave out which topics are being moved.
  defp shows_moves?(effects) do
    create = {:variant, "create_topic", %{"topic" => "probe", "bits" => 1}}
    move = {:variant, "begin_migration", %{"topic" => "probe"}}
    log = put_elem(@log, 2, %{elem(@log, 2) | "commands" => [{create, 0}, {move, 0}]})
    {broker, _reply} = Calls.make("open", nil, %{@args | "view" => log}, effects)
    Enum.count(Write.members(Runtime.call(:metadata, [broker]).migrating)) == 1
  rescue
    _ -> false
  end
end
