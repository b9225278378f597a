defmodule Conform.Views do
  @moduledoc "Views, made by the checkout's own machine from the commands that lead to them."

  import Conform.Runtime, only: [call: 2]
  alias Conform.{Binding, Given}
  @compile {:no_warn_undefined, Conform.Binding}

  @doc "The view of a log. Of a log that goes on from the last one, only the rest is applied."
  def made({:variant, "log", %{"ring" => ring, "commands" => commands}}) do
    {kept, rest} =
      case Process.get(:last_view) do
        {^ring, told, view} -> after_last(told, commands, view, ring)
        _ -> {empty(ring), commands}
      end

    view = rest |> Enum.reduce(kept, &applied/2) |> at_rest()
    Process.put(:last_view, {ring, commands, view})
    view
  end

  defp after_last(told, commands, view, ring) do
    if List.starts_with?(commands, told) do
      {view, Enum.drop(commands, length(told))}
    else
      {empty(ring), commands}
    end
  end

  defp applied({command, now}, view) do
    plain = Given.command(command)
    {view, reply} = call(:command, [view, Given.topic(plain), Binding.own_command(plain)])

    # The checkout reads its own clock, so two views of one log would differ in their times.
    case {plain, reply} do
      {{:register_segment, _, id, _, _}, :ok} -> Binding.put_opening_time(view, id, now || 0)
      _ -> view
    end
  end

  @doc """
  The view within a call that has got this reply to a plain command.

  Only retention reads the time of a group's last commit. But a repeated commit changes the view,
  and so reaches the journal, only if the clock has moved. So that time is 1 after a commit, and 0
  between calls.
  """
  def after_reply(view, {:commit_offset, _, _, _}, :ok), do: Binding.put_commit_times(view, 1)
  def after_reply(view, _command, _reply), do: at_rest(view)

  @doc "The view between two calls."
  def at_rest(view), do: Binding.put_commit_times(view, 0)

  defp empty([{0, "vnode_0"}]), do: call(:single_view, [])

  defp empty(ring) do
    Enum.reduce(ring, call(:empty_view, []), fn {token, name}, view ->
      {:ok, view} = call(:add_vnode, [view, String.to_atom(name), token])
      view
    end)
  end
end
