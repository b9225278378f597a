defmodule Conform.Json do
  @moduledoc """
  Reads a line into plain terms.

  Records become maps with texts as keys, maps become maps, and so on; a variant becomes
  {:variant, tag, value}, and a value or none the value or nil.
  """

  def read(line) do
    {value, _rest} = value(line)
    value
  end

  defp value(<<c, rest::binary>>) when c in ~c" \t\r\n", do: value(rest)
  defp value(<<?{, rest::binary>>), do: object(rest, [])
  defp value(<<?[, rest::binary>>), do: array(rest, [])
  defp value(<<?", rest::binary>>), do: text(rest)
  defp value(<<"true", rest::binary>>), do: {true, rest}
  defp value(<<"false", rest::binary>>), do: {false, rest}
  defp value(<<?-, rest::binary>>), do: number(rest, 0, -1)
  defp value(<<c, _::binary>> = rest) when c in ?0..?9, do: number(rest, 0, 1)

  defp number(<<c, rest::binary>>, sum, sign) when c in ?0..?9,
    do: number(rest, sum * 10 + c - ?0, sign)

  defp number(rest, sum, sign), do: {sign * sum, rest}

  defp array(<<c, rest::binary>>, found) when c in ~c", \t\r\n", do: array(rest, found)
  defp array(<<?], rest::binary>>, found), do: {Enum.reverse(found), rest}

  defp array(rest, found) do
    {one, rest} = value(rest)
    array(rest, [one | found])
  end

  defp object(<<c, rest::binary>>, found) when c in ~c", \t\r\n", do: object(rest, found)
  defp object(<<?}, rest::binary>>, found), do: {meaning(found), rest}

  defp object(<<?", rest::binary>>, found) do
    {name, rest} = text(rest)
    {one, rest} = value(after_colon(rest))
    object(rest, [{name, one} | found])
  end

  defp after_colon(<<?:, rest::binary>>), do: rest
  defp after_colon(<<_, rest::binary>>), do: after_colon(rest)

  defp meaning([{"#tup", parts}]), do: List.to_tuple(parts)
  defp meaning([{"#map", pairs}]), do: Map.new(pairs, fn [key, value] -> {key, value} end)
  defp meaning([{"#set", parts}]), do: MapSet.new(parts)
  defp meaning([{"#bytes", text}]), do: Base.decode64!(text)
  defp meaning([{"#bigint", digits}]), do: String.to_integer(digits)
  defp meaning([{"value", value}, {"tag", tag}]), do: variant(tag, value)
  defp meaning([{"tag", tag}, {"value", value}]), do: variant(tag, value)
  defp meaning(fields), do: Map.new(fields)

  defp variant("none", {}), do: nil
  defp variant("some", value), do: value
  defp variant(tag, value), do: {:variant, tag, value}

  # The run of bytes up to the next quote or backslash is taken in one piece.
  defp text(rest), do: text(rest, rest, 0, [])

  defp text(<<?", rest::binary>>, from, size, found) do
    case found do
      [] -> {binary_part(from, 0, size), rest}
      _ -> {IO.iodata_to_binary([found, binary_part(from, 0, size)]), rest}
    end
  end

  defp text(<<?\\, rest::binary>>, from, size, found) do
    {one, rest} = escaped(rest)
    text(rest, rest, 0, [found, binary_part(from, 0, size), one])
  end

  defp text(<<_, rest::binary>>, from, size, found), do: text(rest, from, size + 1, found)

  defp escaped(<<?u, digits::binary-size(4), rest::binary>>) do
    case {String.to_integer(digits, 16), rest} do
      {high, <<"\\u", low::binary-size(4), rest::binary>>}
      when high in 0xD800..0xDBFF and low >= "dc00" and low < "e000" ->
        low = String.to_integer(low, 16)
        {<<0x10000 + (high - 0xD800) * 0x400 + (low - 0xDC00)::utf8>>, rest}

      {half, rest} when half in 0xD800..0xDFFF ->
        {"\uFFFD", rest}

      {code, rest} ->
        {<<code::utf8>>, rest}
    end
  end

  defp escaped(<<?n, rest::binary>>), do: {"\n", rest}
  defp escaped(<<?t, rest::binary>>), do: {"\t", rest}
  defp escaped(<<?r, rest::binary>>), do: {"\r", rest}
  defp escaped(<<?b, rest::binary>>), do: {"\b", rest}
  defp escaped(<<?f, rest::binary>>), do: {"\f", rest}
  defp escaped(<<c, rest::binary>>), do: {<<c>>, rest}
end
