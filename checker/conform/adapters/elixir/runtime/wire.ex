defmodule Conform.Wire do
  @moduledoc "One line in, one line out, over a socket where there is one, or standard streams."

  @longest 0x1000000
  @host "MALACHI_CONFORM_HOST"
  @port "MALACHI_CONFORM_PORT"
  @token "MALACHI_CONFORM_TOKEN"

  @doc "Take the streams. What a broker prints, and what is logged, goes to standard error."
  def open do
    streams = Process.group_leader()
    Process.group_leader(self(), Process.whereis(:standard_error))
    log_to_standard_error()
    where = {System.get_env(@host), System.get_env(@port)}

    case {where, :init.get_argument(:noinput)} do
      {{host, port}, _} when is_binary(host) and is_binary(port) ->
        {:socket, connected(String.to_charlist(host), String.to_integer(port))}

      {_, :error} ->
        :ok = :io.setopts(streams, binary: true, encoding: :latin1)
        {:device, streams}

      _ ->
        {:port, :erlang.open_port({:fd, 0, 1}, [:binary, :eof, {:line, @longest}])}
    end
  end

  @doc "What shows the harness that it is us who connect."
  def token, do: System.get_env(@token, "")

  # Of a line that is longer than the buffer, several parts come.
  defp connected(host, port) do
    options = [:binary, packet: :line, active: false, nodelay: true, buffer: 0x100000]
    {:ok, socket} = :gen_tcp.connect(host, port, options)
    socket
  end

  defp log_to_standard_error do
    :logger.remove_handler(:default)
    :logger.add_handler(:default, :logger_std_h, %{config: %{type: :standard_error}})
    if Process.whereis(Logger), do: Logger.remove_backend(:console)
  end

  @doc "The next line, or :eof."
  def line({:device, streams}), do: IO.binread(streams, :line)

  def line({:port, port} = wire) do
    receive do
      {^port, {:data, {:eol, line}}} -> line
      {^port, {:data, {:noeol, part}}} -> part <> line(wire)
      {^port, :eof} -> :eof
    end
  end

  def line({:socket, socket} = wire) do
    case :gen_tcp.recv(socket, 0) do
      {:ok, part} -> if whole?(part), do: part, else: part <> line(wire)
      {:error, _} -> :eof
    end
  end

  defp whole?(part), do: :binary.last(part) == ?\n

  def say({:socket, socket}, message), do: :gen_tcp.send(socket, [message, ?\n])
  def say({:device, streams}, message), do: IO.binwrite(streams, [message, ?\n])
  def say({:port, port}, message), do: Port.command(port, [message, ?\n])
end
