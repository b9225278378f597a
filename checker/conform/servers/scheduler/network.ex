defmodule Scheduler.Network do
  @moduledoc """
  The signals that are under way between nodes.

  A link is one direction between two nodes. It keeps its order, as a TCP connection does, and
  loses signals only when the connection breaks. Each signal has a label, which is the first atom
  of its message, such as `replica_append`. The answer to the call `seal` is `seal.reply`.
  """

  defstruct links: %{}, cut: MapSet.new(), calls: %{}, serial: 0, slow: []

  @doc "Whether a signal within a node waits on a link too, from the node to itself."
  def slow?(%{slow: []}, _signal), do: false
  def slow?(network, signal), do: elem(label(network, signal), 0) in network.slow

  def cut?(network, from, to), do: MapSet.member?(network.cut, {from, to})

  def cut(network, a, b), do: %{network | cut: Enum.into([{a, b}, {b, a}], network.cut)}

  def join(network, a, b) do
    %{network | cut: network.cut |> MapSet.delete({a, b}) |> MapSet.delete({b, a})}
  end

  @doc "Loses what is under way between two nodes."
  def drop(network, a, b), do: %{network | links: Map.drop(network.links, [{a, b}, {b, a}])}

  def push(network, link, signal) do
    {label, network} = label(network, signal)
    queue = :queue.in({network.serial, label, signal}, Map.get(network.links, link, :queue.new()))
    %{network | links: Map.put(network.links, link, queue), serial: network.serial + 1}
  end

  def pop(network, link) do
    {{:value, {_, _, signal}}, rest} = :queue.out(network.links[link])

    if :queue.is_empty(rest) do
      {signal, %{network | links: Map.delete(network.links, link)}}
    else
      {signal, %{network | links: %{network.links | link => rest}}}
    end
  end

  @doc "The first signal on each link, as `{link, label}`, with the oldest first."
  def waiting(network) do
    heads = for {link, queue} <- network.links, do: {:queue.get(queue), link}
    for {{_, label, _}, link} <- Enum.sort(heads), do: {link, label}
  end

  defp label(network, {:message, _, {:"$gen_call", {_, [:alias | reference]}, request}}) do
    {tag(request), put_in(network.calls[reference], tag(request))}
  end

  defp label(network, {:message, reference, _}) when is_map_key(network.calls, reference) do
    {call, calls} = Map.pop(network.calls, reference)
    {call <> ".reply", %{network | calls: calls}}
  end

  defp label(network, {:message, _, {:"$gen_call", _, request}}), do: {tag(request), network}
  defp label(network, {:message, _, {:"$gen_cast", request}}), do: {tag(request), network}
  defp label(network, {:message, _, message}), do: {tag(message), network}
  defp label(network, {:down, _, _}), do: {"down", network}

  defp tag(message) when is_atom(message), do: Atom.to_string(message)
  defp tag(message) when tuple_size(message) > 0, do: tag(elem(message, 0))
  defp tag(_other), do: "message"

  @doc "A signal's content for people. It leaves out pids and references, which differ by run."
  def describe({:message, _, {:"$gen_call", _, request}}), do: brief(request)
  def describe({:message, _, {:"$gen_cast", request}}), do: brief(request)
  def describe({:message, to, {_tag, reply}}) when is_reference(to), do: brief(reply)
  def describe({_, _, content}), do: brief(content)

  def brief(term) do
    text = inspect(term, limit: 16, printable_limit: 60, structs: false, charlists: :as_lists)
    Regex.replace(~r/#(PID|Reference|Function|Port)<[^>]*>/, text, "#\\1")
  end
end
