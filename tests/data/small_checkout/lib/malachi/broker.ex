defmodule Malachi.Broker do
  @moduledoc "Made up for the tests of `conform changes`."

  @tries 3

  @doc """
  def forget_fence(_), do: :only_text
  """
  @spec due_rolls(term()) :: list()
  def due_rolls(broker) do
    # A comment.
    Enum.map(broker, &first/1)
  end

  def forget_fence(broker, _roll), do: Page.cut(broker)

  defp first(roll), do: second(roll)

  defp second(roll), do: {roll, @tries}

  defp unused(roll), do: roll
end
