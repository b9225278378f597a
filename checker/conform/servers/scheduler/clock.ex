defmodule Scheduler.Clock do
  @moduledoc """
  Virtual time in milliseconds, and the timers that wait for it. Computing takes no time.

  Timers fire in the order of their times, and then in the order in which they were set.
  """

  defstruct queue: :gb_trees.empty(), keys: %{}, serial: 0

  def setup, do: :persistent_term.put(__MODULE__, :atomics.new(1, []))
  def now, do: :atomics.get(:persistent_term.get(__MODULE__), 1)
  def set(time), do: :atomics.put(:persistent_term.get(__MODULE__), 1, time)

  def start(timers, id, time, action) do
    key = {time, timers.serial}
    queue = :gb_trees.insert(key, {id, action}, timers.queue)
    %{timers | queue: queue, keys: Map.put(timers.keys, id, key), serial: timers.serial + 1}
  end

  def cancel(timers, id) do
    case Map.pop(timers.keys, id) do
      {nil, _} -> timers
      {key, keys} -> %{timers | queue: :gb_trees.delete(key, timers.queue), keys: keys}
    end
  end

  def cancel_if(timers, test) do
    ids = for {id, action} <- :gb_trees.values(timers.queue), test.(action), do: id
    Enum.reduce(ids, timers, &cancel(&2, &1))
  end

  @doc "The milliseconds until a timer fires, or false if there is no such timer."
  def left(timers, id) do
    case timers.keys do
      %{^id => {time, _}} -> max(time - now(), 0)
      _ -> false
    end
  end

  def next_time(timers) do
    if :gb_trees.is_empty(timers.queue) do
      :infinity
    else
      {{time, _}, _} = :gb_trees.smallest(timers.queue)
      time
    end
  end

  @doc "Moves the time on to the earliest timer. Returns its action, and the other timers."
  def fire(timers) do
    {{time, _}, {id, action}, queue} = :gb_trees.take_smallest(timers.queue)
    set(max(time, now()))
    {action, %{timers | queue: queue, keys: Map.delete(timers.keys, id)}}
  end
end
