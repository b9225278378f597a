defmodule Conform.Log do
  @moduledoc """
  Is the server behind the binding's MetadataServer, so that the checkout's apply_command runs.

  The harness has answered the command already. A query is passed on to it.
  """

  import Conform.Runtime, only: [call: 2]

  @doc "The reply to the command that is being applied."
  def reply({_owner, reply}), do: reply

  @doc "The metadata of the command's vnode, as the control plane has it."
  def metadata({owner, _reply}) do
    send(owner, {:query, self()})
    receive do: ({:listed, metadata} -> metadata)
  end

  @doc "Returns the view and the reply after apply_command. `fetch` returns the log's view."
  def applied(view, topic, command, reply, fetch) do
    args = &[{self(), reply}, &1, command]
    listed = fn -> elem(in_vnode(fetch.(), topic, &{&1, &1}), 1) end

    case in_vnode(view, topic, &serving(args.(&1), listed)) do
      {view, {:error, :no_vnode}} -> {view, reply}
      outcome -> outcome
    end
  end

  defp in_vnode(view, topic, function), do: call(:update_vnode, [view, topic, function])

  # apply_command may query from any process, and only this one can talk to the harness.
  defp serving(args, listed) do
    {_, monitor} = spawn_monitor(fn -> exit({:done, outcome(args)}) end)
    served(monitor, listed)
  end

  defp outcome(args) do
    {:ok, call(:apply_command, args)}
  catch
    kind, reason -> {kind, reason, __STACKTRACE__}
  end

  defp served(monitor, listed) do
    receive do
      {:query, asking} ->
        send(asking, {:listed, listed.()})
        served(monitor, listed)

      {:DOWN, ^monitor, _, _, {:done, {:ok, outcome}}} ->
        outcome

      {:DOWN, ^monitor, _, _, {:done, {kind, reason, stacktrace}}} ->
        :erlang.raise(kind, reason, stacktrace)

      {:DOWN, ^monitor, _, _, reason} ->
        exit(reason)
    end
  end
end
