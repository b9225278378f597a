defmodule Malachi.Recorder do
  @moduledoc """
  Writes telemetry as an event log for `malachi-model judge` (malachi-events/1).

      {:ok, _} = Malachi.Recorder.start_link(path: "events.jsonl", kinds: ~w(seal), skew_ms: 250)

  `kinds` are those of which this node emits every event. `values: true` writes keys and values,
  which have to be text; without it a record is its key's hash and its size. `vnodes` is a list of
  `{name, token}`. `counted` are the kinds whose calls all go through `count/2`.
  It needs Elixir 1.14 and `:telemetry`.
  """

  use GenServer

  alias Malachi.Recorder.{Call, Json, Term}

  # EDIT THIS TABLE. For the name of a telemetry event: the event that it becomes, and for each of
  # that event's fields the key in the metadata or the measurements.
  @table %{
    [:malachi, :metadata, :applied] =>
      {:command,
       vnode: :vnode, index: :index, previous: :previous, command: :command, reply: :reply},
    [:malachi, :store, :append] =>
      {:append, node: :broker, segment: :segment_id, count: :count, reply: :reply},
    [:malachi, :store, :fence] => {:fence, node: :broker, segment: :segment_id, reply: :reply},
    [:malachi, :store, :copy] => {:copy, node: :broker, segment: :segment_id, end: :end_offset},
    [:malachi, :store, :drop] => {:drop, node: :broker, segment: :segment_id},
    [:malachi, :broker, :call] => :call
  }

  def start_link(options), do: GenServer.start_link(__MODULE__, options, name: __MODULE__)

  @doc "Write the footer, and end."
  def stop, do: GenServer.stop(__MODULE__)

  @doc """
  Call a function of `Malachi.Broker`, and emit the call with its effects and both states.

  `about` may give `node`, and for `put_cache` the `index` up to which the view was read.
  """
  def call(function, [broker | args], about \\ []) do
    {result, metadata} = Call.make(function, broker, args)
    :telemetry.execute([:malachi, :broker, :call], %{}, Enum.into(about, metadata))
    result
  end

  @doc """
  Count a call that answers a broker and is not recorded, in the process that holds the broker:
  `count("refresh")` for each of the four calls of a refresh. `about` may give `node`.
  """
  def count(kind, about \\ []) do
    key = {__MODULE__, about[:node], "#{kind}"}
    Process.put(key, Process.get(key, 0) + 1)
    :ok
  end

  defp unlogged(data, options) do
    count = &{&1, Process.get({__MODULE__, data[:node], "#{&1}"}, 0)}
    if kinds = options[:counted], do: %{unlogged: Map.new(kinds, count)}, else: %{}
  end

  @doc "The telemetry handler. It runs in the process that emits, so its events keep their order."
  def handle_event(name, measurements, metadata, options) do
    data = Map.merge(measurements, metadata)

    {role, event} =
      case @table[name] do
        :call ->
          {"frontend", Map.merge(Call.event(data, options), unlogged(data, options))}

        {event, fields} ->
          found = for {field, key} <- fields, is_map_key(data, key), do: {field, data[key]}
          fields = Map.new(found, fn {field, value} -> {field, Term.of(value, options)} end)
          {if(event == :command, do: "log", else: "store"), Map.put(fields, :event, event)}
      end

    known = %{node: node(), time: System.os_time(:millisecond)}
    GenServer.call(__MODULE__, {:write, role, Map.merge(known, event)}, :infinity)
  end

  @impl true
  def init(options) do
    Process.flag(:trap_exit, true)
    file = File.open!(Keyword.fetch!(options, :path), [:append, :binary, :raw])
    told = [:kinds, :skew_ms, :vnodes, :segment_max_bytes, :placement]
    header = Map.new(Keyword.take(options, told))

    :ok =
      :telemetry.attach_many(__MODULE__, Map.keys(@table), &__MODULE__.handle_event/4, options)

    since = System.os_time(:millisecond)
    own = %{format: "malachi-events/1", version: Term.version(), since: since}
    write(file, Map.merge(Term.of(header, []), own))
    {:ok, %{file: file, since: since, numbers: %{}, events: 0}}
  end

  @impl true
  def handle_call({:write, role, event}, _from, state) do
    # A frontend that restarts is another process. A store keeps its disk.
    life = "#{state.since}#{event[:incarnation]}"
    {last, number} = Map.get(state.numbers, {event.node, role}, {life, 0})
    number = if last == life, do: number + 1, else: 1
    write(state.file, Map.merge(event, %{n: number, incarnation: life}))
    numbers = Map.put(state.numbers, {event.node, role}, {life, number})
    {:reply, :ok, %{state | numbers: numbers, events: state.events + 1}}
  end

  @impl true
  def terminate(_reason, state) do
    # Telemetry detaches a handler that raises. The log is then incomplete, and gets no footer.
    if :telemetry.detach(__MODULE__) == :ok,
      do: write(state.file, %{footer: %{events: state.events}})

    File.close(state.file)
  end

  defp write(file, line), do: :ok = :file.write(file, [Json.of(line), ?\n])
end
