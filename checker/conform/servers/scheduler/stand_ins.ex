# What rewritten code calls in place of the VM. Each function has the contract of its namesake.

defmodule Scheduler.StandIn.Erlang do
  @moduledoc false
  import Kernel,
    except: [
      apply: 3,
      node: 0,
      node: 1,
      send: 2,
      spawn: 1,
      spawn: 3,
      spawn_link: 1,
      spawn_link: 3,
      spawn_monitor: 1,
      spawn_monitor: 3
    ]

  import Scheduler.Inside, only: [request: 1, tell: 1]
  alias Scheduler.{Calls, Clock, Inside, Loader}

  @epoch_ms 1_800_000_000_000

  def apply(module, name, arguments) do
    case Calls.target(module, name, length(arguments)) do
      :escape -> Inside.escape(module, name, arguments)
      target -> :erlang.apply(target, name, arguments)
    end
  end

  def make_fun(module, name, arity) do
    case Calls.target(module, name, arity) do
      :escape -> escaping_fun(module, name, arity)
      target -> :erlang.make_fun(target, name, arity)
    end
  end

  # Code may capture a function that it never calls, such as the default of an option.
  for arity <- 0..8 do
    arguments = Macro.generate_arguments(arity, __MODULE__)

    defp escaping_fun(module, name, unquote(arity)) do
      fn unquote_splicing(arguments) -> Inside.escape(module, name, unquote(arguments)) end
    end
  end

  def function_exported(module, name, arity) do
    target = Calls.target(module, name, arity)
    Loader.load(target)
    :erlang.function_exported(target, name, arity)
  end

  # A driver may choose a node's hash, and with it where the node places its data.
  def phash2(term), do: Inside.get(:hash, &:erlang.phash2/1).(term)

  def node, do: Inside.here()
  def node(pid) when is_pid(pid), do: request({:node, pid})
  def node(_reference), do: Inside.here()
  def nodes, do: request(:nodes)
  def halt(_status \\ 0, _options \\ []), do: request(:halt)

  def send(to, message) do
    send(to, message, [])
    message
  end

  # Only a local name can make a send fail.
  def send(name, message, _options) when is_atom(name), do: request({:send, name, message})
  def send(to, message, _options), do: tell({:send, to, message})

  def spawn(fun), do: spawn_opt(fun, [])
  def spawn(module, name, arguments), do: spawn_opt(module, name, arguments, [])
  def spawn_link(fun), do: spawn_opt(fun, [:link])
  def spawn_link(module, name, arguments), do: spawn_opt(module, name, arguments, [:link])
  def spawn_monitor(fun), do: spawn_opt(fun, [:monitor])
  def spawn_monitor(module, name, arguments), do: spawn_opt(module, name, arguments, [:monitor])

  def spawn_opt(module, name, arguments, options) when is_list(arguments) do
    spawn_opt(fn -> apply(module, name, arguments) end, options)
  end

  def spawn_opt(fun, options) do
    pid = request({:spawn, Inside.here(), fun})
    if :link in options, do: tell({:link, pid})

    case :proplists.get_value(:monitor, options) do
      :undefined -> pid
      true -> {pid, monitor(:process, pid)}
      monitor_options -> {pid, monitor(:process, pid, monitor_options)}
    end
  end

  def link(pid), do: request({:link, pid})
  def unlink(pid), do: request({:unlink, pid})
  def exit(pid, reason), do: request({:exit, pid, reason})

  def monitor(kind, target, options \\ [])

  def monitor(:process, target, options) do
    tap(make_ref(), &tell({:monitor, &1, target, options}))
  end

  def monitor(kind, target, _options), do: Inside.escape(:erlang, :monitor, [kind, target])

  def demonitor(reference, options \\ []) do
    # What the process has told may bring the very message that it wants to flush.
    found? = if :info in options or Inside.told?(), do: request({:demonitor, reference})
    if found? == nil, do: tell({:demonitor, reference})

    if :flush in options do
      receive do
        {_, ^reference, _, _, _} -> :ok
      after
        0 -> :ok
      end
    end

    :info not in options or found?
  end

  def unquote(:alias)(options \\ []) do
    request({:alias, if(:reply in options, do: :reply, else: :explicit_unalias)})
  end

  def unalias(reference), do: request({:unalias, reference})

  def register(name, pid), do: request({:register, name, pid})
  def unregister(name), do: request({:unregister, name})
  def whereis(name), do: request({:whereis, name})

  def process_info(pid, :registered_name) do
    case request({:name, pid}) do
      :dead -> :undefined
      {:ok, nil} -> []
      {:ok, name} -> {:registered_name, name}
    end
  end

  def process_info(pid, item) do
    Inside.settle()
    :erlang.process_info(pid, item)
  end

  def hibernate, do: Inside.await(fn _ -> true end, :infinity)

  def hibernate(module, name, arguments) do
    hibernate()
    apply(module, name, arguments)
    Kernel.exit(:normal)
  end

  def send_after(time, to, message, options \\ []) do
    tap(make_ref(), &tell({:timer, due(time, options), &1, to, message}))
  end

  def start_timer(time, to, message, options \\ []) do
    tap(make_ref(), &tell({:timer, due(time, options), &1, to, {:timeout, &1, message}}))
  end

  defp due(time, options), do: if(options[:abs], do: time, else: Clock.now() + time)

  def read_timer(reference), do: request({:read_timer, reference})

  def cancel_timer(reference, options \\ []) do
    cancel = {:cancel_timer, reference}

    cond do
      options[:info] == false -> tell(cancel)
      options[:async] -> tell({:send, self(), {:cancel_timer, reference, request(cancel)}})
      true -> request(cancel)
    end
  end

  def monotonic_time(unit \\ :native), do: convert(Clock.now(), unit)
  def system_time(unit \\ :native), do: convert(@epoch_ms + Clock.now(), unit)
  def time_offset(unit \\ :native), do: convert(@epoch_ms, unit)
  defp convert(ms, unit), do: :erlang.convert_time_unit(ms, :millisecond, unit)

  def unique_integer(_options \\ []) do
    number = Inside.get(:unique_integer, 0) + 1
    Inside.put(:unique_integer, number)
    number
  end
end

defmodule Scheduler.StandIn.Os do
  @moduledoc false
  defdelegate system_time(unit \\ :native), to: Scheduler.StandIn.Erlang
end

defmodule Scheduler.StandIn.DateTime do
  @moduledoc false
  def utc_now do
    DateTime.from_unix!(Scheduler.StandIn.Erlang.system_time(:microsecond), :microsecond)
  end
end

defmodule Scheduler.StandIn.Timer do
  @moduledoc false
  def sleep(time), do: Scheduler.Inside.await(fn _ -> false end, time)

  def tc(fun) do
    start = Scheduler.Clock.now()
    result = fun.()
    {1000 * (Scheduler.Clock.now() - start), result}
  end
end

defmodule Scheduler.StandIn.Erpc do
  @moduledoc false
  alias Scheduler.{Inside, StandIn}

  # The remote process exists at once, but it waits until the call has crossed the link.
  def call(node, module, name, arguments, timeout \\ :infinity) do
    worker = Inside.connect(node, fn -> serve(module, name, arguments) end)

    case ask(worker, name, timeout) do
      {:ok, result} -> result
      {:throw, value, _stack} -> throw(value)
      {:exit, reason, _stack} -> exit({:exception, reason})
      {:error, reason, stack} -> :erlang.error({:exception, reason, stack})
    end
  end

  defp ask(nil, _name, _timeout), do: :erlang.error({:erpc, :noconnection})

  defp ask(worker, name, timeout) do
    StandIn.Erlang.apply(:gen_server, :call, [worker, name, timeout])
  catch
    :exit, {:timeout, _} -> :erlang.error({:erpc, :timeout})
    :exit, _ -> :erlang.error({:erpc, :noconnection})
  end

  defp serve(module, name, arguments) do
    Inside.await(fn _ -> true end, :infinity)
    from = receive do: ({:"$gen_call", from, _} -> from)

    result =
      try do
        {:ok, StandIn.Erlang.apply(module, name, arguments)}
      catch
        kind, reason -> {kind, reason, __STACKTRACE__}
      end

    StandIn.Erlang.apply(:gen, :reply, [from, result])
  end
end

defmodule Scheduler.StandIn.Global do
  @moduledoc false
  alias Scheduler.{Clock, Inside}

  # A lock on one node needs no lock here, as long as nothing else runs while it is held.
  def trans(id, fun, nodes, _retries \\ :infinity) do
    if nodes != [Inside.here()], do: Inside.escape(:global, :trans, [id, fun, nodes])
    start = Clock.now()
    result = fun.()
    if Clock.now() != start, do: Inside.give_up("a process waits while it holds a :global lock")
    result
  end
end

defmodule Scheduler.StandIn.Crypto do
  @moduledoc false
  def strong_rand_bytes(count), do: :rand.bytes(count)
end

defmodule Scheduler.StandIn.PersistentTerm do
  @moduledoc false
  alias Scheduler.Inside

  def put(key, value), do: Inside.put({:term, key}, value)
  def erase(key), do: Inside.erase({:term, key})
  def get(key, default), do: Inside.get({:term, key}, default)

  def get(key) do
    case Inside.fetch({:term, key}) do
      {:ok, value} -> value
      :error -> :erlang.error(:badarg)
    end
  end
end

defmodule Scheduler.StandIn.Application do
  @moduledoc false
  alias Scheduler.Inside

  def put_env(application, key, value), do: Inside.put({:env, application, key}, value)
  def get_env(application, key, default \\ nil), do: Inside.get({:env, application, key}, default)
  def fetch_env(application, key), do: Inside.fetch({:env, application, key})

  def fetch_env!(application, key) do
    case fetch_env(application, key) do
      {:ok, value} -> value
      :error -> Inside.give_up("the driver does not set #{inspect(key)} of #{inspect(application)}")
    end
  end
end

defmodule Scheduler.StandIn.Environment do
  @moduledoc false
  defdelegate get_env(application, key, default), to: Scheduler.StandIn.Application

  def get_env(application, key) do
    with :error <- Scheduler.StandIn.Application.fetch_env(application, key), do: :undefined
  end
end

defmodule Scheduler.StandIn.Code do
  @moduledoc false
  def ensure_loaded?(module), do: match?({:module, _}, ensure_loaded(module))

  def ensure_loaded(module) do
    Scheduler.Loader.load(module)
    Code.ensure_loaded(module)
  end
end
