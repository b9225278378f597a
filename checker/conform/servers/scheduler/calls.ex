defmodule Scheduler.Calls do
  @moduledoc """
  Decides where each call of rewritten code goes: to a stand-in, to a rewritten copy of a module of
  the runtime, or to the module that it names. A call that would leave the scheduler has no target.
  """

  alias Scheduler.StandIn

  # To intercept a function, define it in its module's stand-in.
  @stand_ins %{
    :application => StandIn.Environment,
    :crypto => StandIn.Crypto,
    :erlang => StandIn.Erlang,
    :erpc => StandIn.Erpc,
    :file => Scheduler.Disk,
    :global => StandIn.Global,
    :os => StandIn.Os,
    :persistent_term => StandIn.PersistentTerm,
    :ra => Scheduler.Raft,
    :ra_counters => Scheduler.Raft,
    :ra_directory => Scheduler.Raft,
    :ra_leaderboard => Scheduler.Raft,
    :timer => StandIn.Timer,
    Application => StandIn.Application,
    Code => StandIn.Code,
    DateTime => StandIn.DateTime
  }

  @otp [:elixir_utils, :filelib, :gen, :gen_server, :proc_lib, :supervisor, :sys]
  @elixir [Agent, Agent.Server, DynamicSupervisor, File, GenServer, Node, Process, System]
  @supervision [Supervisor, Supervisor.Default, Task, Task.Supervised, Task.Supervisor]
  @copies Map.new(@otp ++ @elixir ++ @supervision, &{&1, :"scheduled.#{&1}"})

  # These use the network, the real clock, or processes that the scheduler does not know.
  @escaping_modules ~w(erpc gen_event gen_sctp gen_statem gen_tcp gen_udp global httpc inet init
                       net_adm net_kernel peer pg ra ra_directory ra_leaderboard ra_system rpc
                       socket ssl)a ++ [Port, Registry]
  @escaping_functions %{
    :calendar => ~w(local_time universal_time)a,
    :erlang => ~w(date disconnect_node localtime monitor_node nodes now open_port read_timer
                  send_nosuspend spawn spawn_link spawn_monitor spawn_opt spawn_request
                  suspend_process system_monitor time timestamp universaltime)a,
    :os => ~w(cmd perf_counter timestamp)a,
    :timer => ~w(apply_after apply_interval apply_repeatedly exit_after kill_after send_after
                 send_interval)a,
    Date => [:utc_today],
    DateTime => [:now, :now!, :utc_now],
    NaiveDateTime => [:local_now, :utc_now],
    Stream => [:interval, :timer],
    Time => [:utc_now]
  }

  @doc "The modules of the runtime that run as rewritten copies, each with its copy's name."
  def copies, do: @copies

  def stand_ins, do: @stand_ins |> Map.values() |> Enum.uniq() |> Enum.sort()

  @doc "The module that runs `module.name/arity`, or `:escape`."
  def target(module, name, arity) do
    stand_in = Map.get(@stand_ins, module)

    cond do
      stand_in != nil and function_exported?(stand_in, name, arity) -> stand_in
      module in @escaping_modules -> :escape
      name in Map.get(@escaping_functions, module, []) -> :escape
      true -> Map.get(@copies, module, module)
    end
  end
end
