# Runs small programs on the plain VM and under the scheduler: elixir -pa SCHEDULER THIS CACHE FOLDER
# Each line of the output has a program's name and its two results, between tabs.
[cache, folder] = System.argv()
:logger.set_primary_config(:level, :none)
Code.put_compiler_option(:debug_info, true)

# No result may depend on how fast the plain VM is, so each wait is either endless or not needed.
[{programs, beam}] =
  Code.compile_quoted(
    quote do
      defmodule Programs do
        use GenServer
        def init(:refuse), do: {:stop, :refused}
        def init(state), do: {:ok, state}
        def handle_call(:ping, _from, state), do: {:reply, :pong, state, :hibernate}
        def handle_call(:crash, _from, _state), do: exit(:boom)
        def handle_call(:later, from, _state), do: {:noreply, from}

        def handle_call(:now, _from, waiting) do
          GenServer.reply(waiting, :late)
          {:reply, :done, nil}
        end

        defp next do
          receive do
            {:DOWN, _, :process, _, reason} -> {:down, reason}
            {:EXIT, _, reason} -> {:exit, reason}
            message -> message
          end
        end

        defp mailbox, do: elem(Process.info(self(), :messages), 1)
        defp idle, do: Process.sleep(:infinity)

        defp ending_of(fun) do
          spawn_monitor(fun)
          next()
        end

        defp failure_of(fun) do
          fun.()
        catch
          :exit, {reason, _call} -> reason
          :error, reason -> reason
        end

        def a_late_reply_is_dropped do
          {:ok, server} = GenServer.start(Programs, nil)
          late = failure_of(fn -> GenServer.call(server, :later, 1) end)
          {late, GenServer.call(server, :now), GenServer.call(server, :ping), mailbox()}
        end

        def a_server_wakes_from_hibernation do
          {:ok, server} = GenServer.start(Programs, nil)
          {GenServer.call(server, :ping), GenServer.call(server, :ping), GenServer.stop(server)}
        end

        def a_start_fails do
          {GenServer.start(Programs, :refuse, name: :refused), Process.whereis(:refused)}
        end

        def a_supervisor_restarts_its_child do
          child = %{id: 1, start: {GenServer, :start_link, [Programs, 0, [name: :child]]}}
          {:ok, supervisor} = Supervisor.start_link([child], strategy: :one_for_one)
          reason = failure_of(fn -> GenServer.call(:child, :crash) end)
          Enum.find(Stream.repeatedly(fn -> Process.sleep(1) && Process.whereis(:child) end), & &1)
          {reason, GenServer.call(:child, :ping), Supervisor.stop(supervisor), Process.whereis(:child)}
        end

        def a_slow_task_is_killed do
          options = [timeout: 20, on_timeout: :kill_task]
          slow = Task.async_stream([1], fn _ -> idle() end, options)
          {Enum.to_list(slow), Task.await(Task.async(fn -> 7 end), :infinity)}
        end

        def an_exit_crosses_a_link do
          ending_of(fn -> spawn_link(fn -> exit(:inner) end) && idle() end)
        end

        def a_normal_exit_reaches_only_who_traps do
          {_, reference} = Process.spawn(fn -> :ok end, [:link, :monitor])
          receive do: ({:DOWN, ^reference, _, _, _} -> :ok)
          Process.flag(:trap_exit, true)
          pid = spawn_link(fn -> :ok end)
          receive do: ({:EXIT, ^pid, reason} -> reason)
        end

        def a_kill_cannot_be_trapped do
          parent = self()

          {pid, _} =
            spawn_monitor(fn ->
              Process.flag(:trap_exit, true)
              send(parent, :trapping)
              send(parent, next())
              idle()
            end)

          [next(), Process.exit(pid, :please), next(), Process.exit(pid, :kill), next()]
        end

        def a_process_can_end_itself_normally do
          ending_of(fn -> Process.exit(self(), :normal) && idle() end)
        end

        def a_link_to_the_dead_fails do
          {pid, _} = spawn_monitor(fn -> :ok end)
          next()
          raised = failure_of(fn -> Process.link(pid) end)
          Process.flag(:trap_exit, true)
          {raised, Process.link(pid), next()}
        end

        def an_unlinked_process_is_spared do
          pid = spawn_link(&idle/0)
          Process.unlink(pid)
          Process.monitor(pid)
          Process.exit(pid, :boom)
          next()
        end

        def monitors_end do
          Process.monitor(:nobody)
          missing = next()
          reference = Process.monitor(spawn(&idle/0))
          {missing, Process.demonitor(reference, [:info]), Process.demonitor(reference, [:info])}
        end

        def an_alias_ends do
          once = :erlang.alias([:reply])
          closed = :erlang.alias()
          :erlang.unalias(closed)
          ending_of(fn -> for to <- [once, once, closed], do: send(to, :hello) end)
          next()
        end

        def names_are_checked do
          Process.register(self(), :mine)
          taken = failure_of(fn -> :erlang.register(:mine, spawn(&idle/0)) end)
          second = failure_of(fn -> :erlang.register(:second, self()) end)
          named = Process.info(self(), :registered_name)
          Process.unregister(:mine)
          {taken, second, named, failure_of(fn -> send(:mine, 1) end), send({:mine, node()}, 1)}
        end

        def timers_fire_in_order do
          cancelled = Process.send_after(self(), {:n, 9}, 600_000)
          start = System.monotonic_time(:millisecond) + 30
          for n <- [1, 2, 3], do: Process.send_after(self(), {:n, n}, start + 5 * n, abs: true)
          last = receive do: ({:n, n} when n > 2 -> n)
          left = Process.cancel_timer(cancelled)
          {is_integer(left), Process.cancel_timer(cancelled), last, mailbox()}
        end

        def a_timer_reaches_a_name do
          Process.register(self(), :timed)
          reference = :erlang.start_timer(1, :timed, :tick)
          next() == {:timeout, reference, :tick}
        end

        def a_receive_times_out do
          send(self(), :other)
          {receive(do: (:wanted -> :got), after: (2 -> :timeout)), mailbox()}
        end

        def a_remote_call_returns_or_fails do
          calls = [{:abs, [-1]}, {:throw, [:ball]}, {:exit, [:gone]}, {:error, [:bad]}]

          for {name, arguments} <- calls do
            try do
              :erpc.call(node(), :erlang, name, arguments, 60_000)
            catch
              :error, {:exception, reason, _stack} -> {:error, reason}
              kind, reason -> {kind, reason}
            end
          end
        end

        def requests_are_in_flight_together do
          {:ok, server} = GenServer.start(Programs, 0)
          requests = for request <- [:ping, :crash], do: :gen_server.send_request(server, request)

          for request <- requests do
            with {:error, {reason, _}} <- :gen_server.receive_response(request, :infinity), do: reason
          end
        end
      end
    end
  )

names = for {name, 0} <- programs.__info__(:functions), do: name
plain = for name <- names, do: Task.await(Task.async(programs, name, []), :infinity)

File.write!("#{folder}/#{programs}.beam", beam)
:code.delete(programs)
:code.purge(programs)
Scheduler.Loader.setup([folder], cache)
Scheduler.World.setup()

defmodule Scheduled do
  alias Scheduler.{Inside, World}

  def run(module, name) do
    finish(World.start(%World{}, :n1, fn -> Inside.report(%{result: apply(module, name, [])}) end))
  end

  defp finish(world) do
    case Enum.find(world.events, &is_map_key(&1, :result)) do
      nil -> finish(World.fire(world))
      event -> event.result
    end
  end
end

for {name, expected} <- Enum.zip(names, plain) do
  IO.puts("#{name}\t#{inspect(expected)}\t#{inspect(Scheduled.run(programs, name))}")
end
