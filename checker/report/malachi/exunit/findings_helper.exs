defmodule Findings do
  @moduledoc """
  Decides which tests of Malachi's bugs run. They start whole nodes and take minutes, so a plain `mix test` does not
  even compile them. Ask for them in one of these ways:

      mix test test/holes                     # all, except the bugs in skipped.txt
      mix test --only finding                 # the same
      mix test --only finding:expired-range   # one bug, even if it is in skipped.txt

  Naming a test's file is like naming its bug.
  """

  @doc "Whether to define the tests of a bug. If so, it loads the helper that they need."
  def asked_for?(bug, file) do
    asked? = named?(bug, file) or all_asked_for?()
    if asked?, do: Code.require_file("rig_helper.exs", __DIR__)
    asked?
  end

  @doc "The reason to skip the tests of a bug, or false."
  def skip(bug, file) do
    list = Path.join(__DIR__, "skipped.txt")
    listed? = File.exists?(list) and bug in String.split(File.read!(list), ["\r\n", "\n"])
    listed? and not named?(bug, file) and "it was not in `fixed` when `findings --exunit` last ran"
  end

  defp all_asked_for?, do: :finding in included() or __DIR__ in paths() or "--failed" in System.argv()
  defp named?(bug, file), do: {:finding, bug} in included() or file in paths()
  defp included, do: ExUnit.configuration()[:include] || []

  # An argument may end with the number of a line.
  defp paths, do: for(argument <- System.argv(), do: argument |> String.replace(~r/(:\d+)+$/, "") |> Path.expand())
end
