# Runs the tests in test/holes once for each value of REPAIRS that is given as an argument, and
# prints a line for each test: the value, the finding, and `passed`, `refuted` or `crashed`.

defmodule Outcomes do
  use GenServer

  def init(_options), do: {:ok, nil}

  def handle_cast({:test_finished, test}, nil) do
    IO.puts("#{System.get_env("REPAIRS")} #{test.tags.finding} #{outcome(test.state)}")
    {:noreply, nil}
  end

  def handle_cast(_event, nil), do: {:noreply, nil}

  defp outcome(nil), do: "passed"
  defp outcome({:failed, [{:error, %ExUnit.AssertionError{}, _}]}), do: "refuted"
  defp outcome(_), do: "crashed"
end

ExUnit.start(autorun: false, formatters: [Outcomes], seed: 0)
Code.require_file("test/holes/holes_helper.exs")

modules =
  for file <- Path.wildcard("test/holes/*_test.exs"),
      {module, _} <- Code.require_file(file),
      do: module

for {repairs, run} <- Enum.with_index(System.argv()) do
  System.put_env("REPAIRS", repairs)
  ExUnit.run(if run == 0, do: [], else: modules)
end
