defmodule MalachiModel.Tracer.Session do
  @moduledoc """
  Runs one trace session on the traced node.

  The writer receives the trace messages and sends lines to the relay. The process that calls `run`
  owns the session and watches the writer. It never waits for the writer or for the network, so it
  can always detach.
  """

  alias MalachiModel.Tracer.{Calls, Json}

  @poll_ms 20
  @batch_bytes 65_536

  @doc "Traces until the relay says `:stop` or is gone. Returns why it ended, and a text."
  def run(relay, frontend, options) do
    Process.flag(:priority, :high)
    Process.monitor(relay)
    trace(relay, :sys.get_state(frontend, 10_000).broker, options)
  catch
    :exit, {_, {:sys, :get_state, _}} -> {:silent, ""}
  end

  defp trace(relay, broker, options) do
    {writer, _} =
      Process.spawn(fn -> write(relay) end, [:monitor, message_queue_data: :off_heap])

    session = :trace.session_create(:malachi_model, writer, [])

    try do
      kinds = Calls.attach(session, broker)
      :trace.process(session, :all, true, [:call, :monotonic_timestamp])
      :trace.process(session, writer, false, [:call])
      send(writer, {:begin, self(), Calls.begin(broker, kinds, options)})
      watch(%{session: session, writer: writer, options: options, asked: nil})
    after
      :trace.session_destroy(session)
      Process.exit(writer, :kill)
    end
  end

  defp watch(%{writer: writer} = state) do
    receive do
      :stop ->
        :trace.process(state.session, :all, false, [:call])
        :trace.delivered(state.session, :all)
        watch(state)

      {:trace_delivered, :all, _} ->
        send(writer, :finish)
        watch(state)

      :caught_up ->
        watch(%{state | asked: nil})

      {:DOWN, _, :process, ^writer, {:ended, word, text}} ->
        {word, text}

      {:DOWN, _, :process, _, _} ->
        {:failed, "it was ended from outside"}
    after
      @poll_ms -> check(state)
    end
  end

  # The memory of a process leaves out large binaries, such as the values of records. The limit on
  # the delay bounds those.
  defp check(%{asked: nil} = state) do
    send(state.writer, :caught_up?)
    check(%{state | asked: System.monotonic_time(:millisecond)})
  end

  defp check(%{options: options} = state) do
    {:memory, bytes} = Process.info(state.writer, :memory) || {:memory, 0}

    cond do
      bytes > options.queue_bytes -> {:full, ""}
      System.monotonic_time(:millisecond) - state.asked > options.delay_ms -> {:late, ""}
      true -> watch(state)
    end
  end

  defp write(relay) do
    receive do
      {:begin, owner, {header, calls}} ->
        Process.monitor(owner)
        state = %{relay: relay, owner: owner, calls: calls, lines: [], bytes: 0, events: 0}
        state |> put(header) |> flush() |> loop()
    end
  catch
    :throw, {:ended, _, _} = ended -> exit(ended)
    kind, reason -> exit({:ended, :failed, described(kind, reason, __STACKTRACE__)})
  end

  # The reason itself may hold keys and values.
  defp described(kind, reason, [{module, function, _, _} | _] = stack) do
    name = with %{__struct__: name} <- Exception.normalize(kind, reason, stack), do: name
    "#{if kind == :error, do: inspect(name), else: kind} in #{inspect(module)}.#{function}"
  end

  defp loop(%{owner: owner} = state) do
    receive do
      :caught_up? ->
        send(owner, :caught_up)
        loop(flush(state))

      :finish ->
        state |> put(%{footer: %{events: state.events}}) |> flush()
        throw({:ended, :stopped, ""})

      {:DOWN, _, :process, ^owner, _} ->
        :ok

      message when elem(message, 0) == :trace_ts and elem(message, 1) != self() ->
        {events, calls} = Calls.take(state.calls, message)
        state = %{state | calls: calls, events: state.events + length(events)}
        state = Enum.reduce(events, state, &put(&2, &1))
        loop(if state.bytes >= @batch_bytes, do: flush(state), else: state)

      _own_call ->
        loop(state)
    end
  end

  defp put(state, line) do
    line = IO.iodata_to_binary([Json.of(line), ?\n])
    %{state | lines: [state.lines, line], bytes: state.bytes + byte_size(line)}
  end

  defp flush(%{bytes: 0} = state), do: state

  # Waiting for the answer keeps all that is not yet written in the one queue that is watched.
  defp flush(state) do
    tag = Process.monitor(state.relay, alias: :demonitor)
    send(state.relay, {:lines, tag, state.lines})

    receive do
      {^tag, :written} -> Process.demonitor(tag, [:flush])
      {:DOWN, ^tag, _, _, _} -> throw({:ended, :lost, ""})
    end

    %{state | lines: [], bytes: 0}
  end
end
