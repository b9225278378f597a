defmodule Scheduler.Inside do
  @moduledoc "What a scheduled process calls to talk to `Scheduler.World`."

  alias Scheduler.{Clock, World}

  @tag :"$scheduler"
  @told :"$scheduler_told"

  @doc "The tag of the world's answers, and the key of a process's node in its dictionary."
  def tag, do: @tag

  @doc "The virtual node of this process."
  def here, do: Process.get(@tag)

  @doc "Hands control to the world, until that answers."
  def request(request) do
    send(World, {:request, self(), :erlang.erase(@told), request})

    receive do
      {@tag, {:raise, reason}} -> :erlang.error(reason)
      {@tag, answer} -> answer
    end
  end

  @doc """
  Makes a request that needs no answer. It travels with the next one, which saves two switches.
  No other process runs meanwhile, so only a look into a mailbox could tell the difference.
  """
  def tell(request) do
    :erlang.put(@told, [request | Process.get(@told, [])])
    :ok
  end

  @doc "Whether the world has yet to hear of something that this process has done."
  def told?, do: :erlang.get(@told) != :undefined

  @doc "Lets all that this process has told take effect."
  def settle, do: told?() and request(:nothing)

  @doc "Runs the whole life of a process."
  def live(fun) do
    fun.()
  after
    told?() and send(World, {:last_words, self(), :erlang.get(@told)})
  end

  @doc "Adds an event to the world's next answer to Python. `event.kind` says what it is."
  def report(event), do: tell({:report, event})

  @doc "Notes when this run has first entered a clause of the tested code."
  def enter(clause), do: :ets.member(__MODULE__, clause) or :ets.insert(__MODULE__, {clause, Clock.now()})

  @doc "Whether the run is being traced, so that expensive details are wanted."
  def traced?, do: :ets.member(World, :traced)

  @doc "Starts a process on any node, as a client's new connection does. Returns nil if it is down."
  def connect(node, fun), do: request({:spawn, node, fun})

  @doc "Ends the run without a verdict."
  def give_up(reason), do: request({:give_up, reason})

  def escape(module, name, arguments) do
    call = Exception.format_mfa(module, name, length(arguments))
    give_up("#{call} would escape the scheduler")
  end

  @doc "Each node has named tables of its own."
  def table(name) when is_atom(name) do
    text = Atom.to_string(name)
    if String.ends_with?(text, "@#{here()}"), do: name, else: :"#{text}@#{here()}"
  end

  def table(reference), do: reference

  @doc "Returns once the mailbox has a message that `matches`, or after `timeout` virtual ms."
  def await(matches, :infinity), do: wait(matches, :infinity)
  def await(matches, timeout), do: wait(matches, Clock.now() + timeout)

  defp wait(matches, deadline) do
    {:messages, messages} = :erlang.process_info(self(), :messages)

    cond do
      :lists.any(matches, messages) -> :ok
      Clock.now() >= deadline -> settle()
      true -> request({:block, deadline}) && wait(matches, deadline)
    end
  end

  @doc "Reads a value that this node has stored. It is lost when the node stops."
  def fetch(key) do
    case :ets.lookup(World, {here(), key}) do
      [{_, value}] -> {:ok, value}
      [] -> :error
    end
  end

  def get(key, default) do
    case fetch(key) do
      {:ok, value} -> value
      :error -> default
    end
  end

  def put(key, value) do
    :ets.insert(World, {{here(), key}, value})
    :ok
  end

  def erase(key), do: :ets.take(World, {here(), key}) != []
end
