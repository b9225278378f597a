defmodule Conform.Runtime do
  @moduledoc """
  What a binding uses, and how the rest of the adapter calls it.

  `use Conform.Runtime` notes each function of Malachi that the binding calls, so that the preflight
  can look for it in the checkout.
  """

  @binding Conform.Binding

  defmacro __using__(written_for: version) do
    quote do
      import Conform.Runtime, only: [arity: 2]
      @before_compile Conform.Runtime
      def __origin__, do: {Path.basename(__ENV__.file), unquote(version)}
    end
  end

  defmacro __before_compile__(env) do
    uses =
      for {name, _arity} = function <- Module.definitions_in(env.module),
          {:v1, _kind, _meta, clauses} = Module.get_definition(env.module, function),
          {meta, _arguments, _guards, body} <- clauses,
          {module, _, _} = callee <- remote_calls(body),
          String.starts_with?(inspect(module), "Malachi."),
          do: %{caller: name, line: meta[:line], callee: callee}

    quote do
      def __uses__, do: unquote(Macro.escape(Enum.sort_by(uses, & &1.line)))
    end
  end

  defp remote_calls(body) do
    {_body, found} =
      Macro.prewalk(body, [], fn
        {:/, _, [{{:., _, [module, name]}, _, []}, arity]}, found when is_atom(module) ->
          {:captured, [{module, name, arity} | found]}

        {{:., _, [module, name]}, _, arguments} = call, found when is_atom(module) ->
          {call, [{module, name, length(arguments)} | found]}

        other, found ->
          {other, found}
      end)

    found
  end

  @doc "The arities with which a module exports a function, the lowest first."
  def arities(module, name) do
    if Code.ensure_loaded?(module),
      do: Enum.sort(Keyword.get_values(module.module_info(:exports), name)),
      else: []
  end

  @doc "The highest arity with which a module exports a function, or else 0."
  def arity(module, name), do: List.last(arities(module, name), 0)

  @doc "Whether the binding has a function."
  def bound?(name, arity), do: function_exported?(@binding, name, arity)

  @doc "Calls a function of the binding that leads into the checkout."
  def call(name, arguments) do
    apply(@binding, name, arguments)
  after
    # No tail call: in a stacktrace, this frame marks where the checkout's code may begin.
    :ok
  end

  @doc "Whether the adapter has raised an exception, in its runtime or its binding."
  def own?(error, stacktrace) do
    modules = for {module, _, _, _} <- stacktrace, do: inspect(module)
    first = Enum.find(modules, "", &String.starts_with?(&1, ["Conform.", "Malachi."]))

    case error do
      %UndefinedFunctionError{module: module} when module != nil ->
        from_binding?(module) or first == "Conform.Binding"

      %BadArityError{function: function} ->
        String.starts_with?(inspect(elem(Function.info(function, :module), 1)), "Conform.")

      _other ->
        first != "Conform.Runtime" and String.starts_with?(first, "Conform.")
    end
  end

  # The binding may replace modules of the checkout.
  defp from_binding?(module) do
    source = &Keyword.get(&1.module_info(:compile), :source)
    Code.ensure_loaded?(module) and source.(module) == source.(@binding)
  end
end
