defmodule Malachi.Release do
  @moduledoc """
  The places in which a later release of Malachi differs. Here, each keeps the earlier behaviour.

  `v0_30_0/release.ex` replaces this file. A function gets the earlier code as `earlier`.
  """

  @doc "Whether the broker has the functions of v0.30.0."
  def v0_30_0?, do: false

  def opened(broker), do: broker
  def sent(roll), do: roll
  def journaled(command, _reply), do: command
  def register(broker, range, earlier), do: earlier.(broker, range)
  def replayed(broker, command, earlier), do: earlier.(broker, command)
  def decided(metadata, command, earlier), do: earlier.(metadata, command)
  def followed(_metadata, _command, _reply, earlier), do: earlier.()
end
