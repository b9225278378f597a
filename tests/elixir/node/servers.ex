# The processes of a small node around the broker of the tests. They have the names and the messages
# by which the tracer knows Malachi's.

defmodule Malachi.Cluster.ReplicationServer do
  @moduledoc "A store in memory. A log is its base, its records and whether it is fenced."

  use GenServer

  def replicate(store, id, replicas, base, records, _format \\ :record),
    do: GenServer.call(store, {:replicate, id, replicas, base, records, nil})

  def read(store, id, offset, max), do: GenServer.call(store, {:read, id, offset, max})
  def seal(store, id, base), do: GenServer.call(store, {:seal, id, base})
  def delete(store, id), do: GenServer.call(store, {:delete, id})

  def init(logs), do: {:ok, logs}

  def handle_call({:replicate, id, _, base, batch, _}, _from, logs) do
    case Map.get(logs, id, {base, [], false}) do
      {base, held, true} ->
        {:reply, {:error, {:sealed, base + length(held)}}, logs}

      {base, held, false} ->
        added =
          for {one, at} <- Enum.with_index(batch, base + length(held)), do: %{one | offset: at}

        {:reply, {:ok, List.last(added).offset}, Map.put(logs, id, {base, held ++ added, false})}
    end
  end

  def handle_call({:read, id, offset, max}, _from, logs) do
    {base, held, _} = Map.fetch!(logs, id)
    found = Enum.slice(held, offset - base, max)
    {:reply, if(found == [], do: :eof, else: {:ok, found}), logs}
  end

  def handle_call({:seal, id, base}, _from, logs) do
    {{:ok, edge, sizes, _dropped}, logs} = seal_segment(logs, id, base, :whole)
    {:reply, {:ok, edge, sizes}, logs}
  end

  def handle_call({:delete, id}, _from, logs), do: {:reply, :ok, Map.delete(logs, id)}

  defp seal_segment(logs, id, base, _target) do
    {base, held, _} = Map.get(logs, id, {base, [], false})
    bytes = held |> Enum.map(&Malachi.Log.Record.encoded_size/1) |> Enum.sum()
    answer = {:ok, base + length(held), %{logical: bytes, stored: bytes}, 0}
    {answer, Map.put(logs, id, {base, held, true})}
  end
end

defmodule Malachi.BrokerServer do
  @moduledoc "Holds the frontend, and runs the functions that it is sent."

  use GenServer

  def init(options),
    do: with({:ok, broker} <- Malachi.Broker.open(options), do: {:ok, %{broker: broker}})

  def handle_call(function, _from, state) do
    {broker, reply} =
      with %Malachi.Broker{} = broker <- function.(state.broker), do: {broker, :ok}

    {:reply, reply, %{state | broker: broker}}
  end
end

defmodule Work do
  @moduledoc "What the tests tell the node to do."

  alias Malachi.Broker
  alias Malachi.Cluster.{DSRSM, MetadataServer, ReplicatedMetadata, ReplicationServer}

  @doc "Evaluates each line of standard input, and prints its value."
  def serve do
    for line <- IO.stream(), do: IO.puts("= " <> inspect(elem(Code.eval_string(line), 0)))
    System.halt()
  end

  def start(options \\ []) do
    {:ok, _} = MetadataServer.start(:log)
    {:ok, _} = GenServer.start(ReplicationServer, %{}, name: :store)

    command = fn view, _topic, command ->
      {metadata, reply} = ReplicatedMetadata.apply_command(:log, view.vnodes.vnode_0, command)
      {DSRSM.single(metadata), reply}
    end

    options =
      options ++ [brokers: [{:store, node()}], command_fun: command, segment_max_bytes: 400]

    {:ok, _} = GenServer.start(Malachi.BrokerServer, options, name: Malachi.LogBroker)
    call(&Broker.journal/1)
  end

  def call(function), do: GenServer.call(Malachi.LogBroker, function, 60_000)
  def ask(function), do: call(&{&1, function.(&1)})

  @doc "What a tracer would leave behind."
  def remains do
    modules = for {name, _} <- :code.all_loaded(), "#{name}" =~ "MalachiModel", do: name
    sessions = for {name, _} <- :trace.session_info(:all), name != :legacy, do: name
    modules ++ sessions ++ Node.list(:hidden)
  end

  def create(topic), do: call(&Broker.create_topic(&1, topic, 4))

  def produce(topic, count) do
    records = for n <- 1..count, do: %Malachi.Log.Record{key: "key #{n}", value: "private"}

    {:ok, _} =
      call(
        &Broker.produce(&1, topic, records, fn a, b, c, d, e, f ->
          ReplicationServer.replicate(a, b, c, d, e, f)
        end)
      )
  end

  def append({topic, _} = range) do
    {:ok, _, _} = call(&Broker.stream_segment(&1, range))
    records = for n <- 1..4, do: %Malachi.Log.Record{key: "key #{n}", value: "private"}
    {:ok, _, dispatches} = call(&Broker.produce_plan(&1, topic, records))

    for %{segment_id: id} = one <- dispatches do
      {:ok, last} = ReplicationServer.replicate(one.primary, id, [], one.base_offset, one.records)
      call(&Broker.adopt_offsets(&1, one.range_id, id, last))
    end
  end

  @doc "Fences a segment, and records its end too low by `lost`."
  def close(roll, lost \\ 0) do
    {:ok, edge, sizes} = ReplicationServer.seal(roll.primary, roll.segment_id, roll.start_offset)
    :ok = call(&Broker.record_fence(&1, roll, edge - lost, sizes.logical, 0))
  end

  def roll(lost \\ 0),
    do: for(one <- call(&Broker.fences_to_send(&1, 0, 1000)), do: close(one, lost))

  def refresh do
    call(fn broker ->
      {commands, broker} = Broker.take_journal(broker)
      {:ok, read} = MetadataServer.query(:log, &DSRSM.single/1)

      broker
      |> Broker.put_cache(read, [])
      |> Broker.replay_journal(commands)
      |> Broker.drop_stale_active_segments()
    end)
  end

  @doc "Gives the frontend a view of 100 ranges with 50 segments each."
  def grow do
    parts =
      for {topic, _} = range <- many_ranges() do
        rolls =
          for at <- 0..49 do
            register = {:register_segment, range, {range, at}, [{:store, node()}], at}
            [register, {:seal_segment, {range, at}, 1, 1, 1}]
          end

        [{:create_topic, topic, 8} | List.flatten(rolls)]
        |> Enum.reduce(Malachi.Metadata.new(), &elem(Malachi.Metadata.apply(&2, &1), 0))
      end

    view = DSRSM.merged_metadata(%{vnodes: Enum.with_index(parts, &{&2, &1})})
    call(&Broker.put_cache(&1, DSRSM.single(view), []))
    idle()
  end

  @doc "What the server of that frontend does each second, while nothing is written."
  def idle do
    call(&Broker.drop_stale_active_segments(Broker.put_cache(&1, &1.dsrsm, [])))

    for range <- many_ranges() do
      call(&Broker.seed_range_state(&1, range, 50, 50))
      call(&Broker.seed_unrecovered_range(&1, range, 50))
      ask(&Broker.unrecovered?(&1, range))
    end

    :ok
  end

  defp many_ranges, do: for(n <- 1..100, do: {"t#{n}", 0})

  def consume(range) do
    read = &ReplicationServer.read/4
    {:ok, [_ | _], _, _} = ask(&Broker.read_consume(&1, range, :start, 20, read))
    view = ask(&Broker.consume_view(&1, range))
    {:ok, _, _, _} = Broker.read_consume_positioned(view, range, :start, 20, read)
  end

  @doc "Produces, rolls, refreshes, splits, reads and expires in a topic that exists."
  def everything(topic) do
    root = {topic, 0}

    for _ <- 1..6 do
      append(root)
      roll()
      produce(topic, 3)
      roll()
      refresh()
    end

    MetadataServer.command(:log, {:open_group, "a command that the format lacks", topic})
    append(root)
    consume(root)
    close(ask(&Broker.active_roll(&1, root)))
    {:ok, left, right} = call(&Broker.split_range(&1, root))
    produce(topic, 8)
    call(&Broker.seed_range_state(&1, left, 0, 0))
    :ok = call(&Broker.delete_segment(&1, {root, 0}))
    ReplicationServer.delete({:store, node()}, {root, 0})
    refresh()
    Enum.each([left, right], &consume/1)
  end

  @doc "Seals a segment below its end."
  def seal_short do
    create("short")
    produce("short", 9)
    # In the log, the seal must begin in a later millisecond than the last append ended.
    Process.sleep(10)
    roll(1)
    :ok
  end

  @doc "Makes calls as fast as it can, until no tracer is attached."
  def flood do
    call(fn broker ->
      Enum.reduce(1..2000, broker, fn _, one -> Broker.replay_journal(one, []) end)
    end)

    if Process.whereis(MalachiModel.Tracer), do: flood(), else: :ok
  end
end
