# A small replicated log, on which the tests try the scheduler.
#
# A producer stores its batch on a majority of the replicas, and then appends the batch's values to
# a list in Raft, which gives them their offsets. `SmallLog.Mistake.name/0` plants one mistake.

defmodule SmallLog.Order do
  @moduledoc "The state machine in Raft: the values of the log, in order."
  def init(_config), do: []
  def version, do: 1
  def apply(_meta, {:append, values}, log), do: {log ++ values, length(log)}
  def apply(_meta, {:append_at, offset, values}, log), do: {Enum.take(log, offset) ++ values, offset}
end

defmodule SmallLog.Store do
  @moduledoc "One replica, with a file that has a value on each line."
  use GenServer

  def start_link(path), do: GenServer.start_link(__MODULE__, path, name: __MODULE__)

  def stored(path) do
    case File.read(path) do
      {:ok, text} -> String.split(text, "\n", trim: true)
      {:error, :enoent} -> []
    end
  end

  @impl true
  def init(path) do
    {:ok, file} = :file.open(path, [:append, :raw])
    {:ok, {path, file}}
  end

  @impl true
  def handle_call({:write, values}, _from, {_path, file} = state) do
    :ok = :file.write(file, Enum.map(values, &[&1, ?\n]))
    if SmallLog.Mistake.name() != :no_flush, do: :ok = :file.sync(file)
    {:reply, :ok, state}
  end

  def handle_call(:read, _from, {path, _file} = state), do: {:reply, stored(path), state}
end

defmodule SmallLog.Broker do
  @moduledoc "Sends a heartbeat to another node."
  use GenServer

  def start_link(nodes), do: GenServer.start_link(__MODULE__, nodes, name: __MODULE__)

  @impl true
  def init(nodes) do
    Process.send_after(self(), :tick, 1000)
    {:ok, nodes -- [node()]}
  end

  @impl true
  def handle_info(:tick, peers) do
    Process.send_after(self(), :tick, 1000)

    for peer <- Enum.take(peers, 1) do
      send({__MODULE__, peer}, {:ping, self()})

      if SmallLog.Mistake.name() == :late_answer do
        receive do
          :pong -> :ok
          {:ping, sender} -> send(sender, :pong)
        after
          100 -> :ok
        end
      end
    end

    {:noreply, peers}
  end

  def handle_info({:ping, sender}, peers) do
    send(sender, if(SmallLog.Mistake.name() == :echo, do: {:ping, self()}, else: :pong))
    {:noreply, peers}
  end

  def handle_info(:pong, peers) do
    if SmallLog.Mistake.name() == :late_answer, do: raise("nobody waits for this answer")
    {:noreply, peers}
  end
end

defmodule SmallLog do
  @moduledoc "What a client's connection does."
  alias SmallLog.{Mistake, Store}

  def produce(replicas, values) do
    if Mistake.name() == :escape, do: :rpc.call(node(), :erlang, :node, [])
    if Mistake.name() == :real_sleep, do: :timer.tc(:timer, :sleep, [60_000])
    stored = Enum.count(ask(replicas, {:write, values}), &counts?/1)

    with true <- 2 * stored > length(replicas) || {:error, :no_quorum},
         {:ok, command} <- command(values) do
      raft(:ra.process_command({:order, node()}, command, 5000))
    end
  end

  defp counts?({:reply, :ok}), do: true
  defp counts?({:error, {:noconnection, _}}), do: Mistake.name() == :silence_counts
  defp counts?(_other), do: false

  defp command(values) do
    if Mistake.name() == :read_then_write do
      with {:ok, log} <- order(), do: {:ok, {:append_at, length(log), values}}
    else
      {:ok, {:append, values}}
    end
  end

  def read(replicas, from) do
    with {:ok, log} <- order() do
      held = for {:reply, values} <- ask(replicas, :read), value <- values, do: value
      wanted = Enum.drop(log, from)
      if wanted -- held == [], do: {:ok, wanted}, else: {:error, :unreachable}
    end
  end

  defp order, do: raft(:ra.consistent_query({:order, node()}, {Function, :identity, []}, 5000))

  defp raft({:ok, answer, _leader}), do: {:ok, answer}
  defp raft(_failure), do: {:error, :no_leader}

  defp ask(replicas, request) do
    requests = for node <- replicas, do: :gen_server.send_request({Store, node}, request)
    for sent <- requests, do: :gen_server.receive_response(sent, 1000)
  end
end
