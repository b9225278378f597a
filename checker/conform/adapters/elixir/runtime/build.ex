defmodule Conform.Build do
  @moduledoc "Finds the checkout's compiled modules, and compares them with their source."

  @doc """
  Puts the build of MIX_ENV on the code path, unless a broker is there already.

  Ends the program if there is no build, or if its source has changed since.
  """
  def load do
    root = System.get_env("MIX_BUILD_ROOT", "_build")
    lib = Path.join(System.get_env("MIX_BUILD_PATH", Path.join(root, env())), "lib")

    with :non_existing <- :code.which(Malachi.Broker),
         {:ok, apps} <- File.ls(lib),
         do: Enum.each(apps, &Code.prepend_path(Path.join([lib, &1, "ebin"])))

    if not Code.ensure_loaded?(Malachi.Broker), do: lacks("module Malachi.Broker")
    changed = changed()

    with [file | _] <- changed do
      stop(
        "#{Path.relative_to_cwd(folder())} was not built from the present #{file}: " <>
          "run `mix compile` with the MIX_ENV of that build, if need be with --force"
      )
    end

    :persistent_term.put({__MODULE__, :fresh?}, changed == [])
  end

  @doc "Which build was loaded, for reports."
  def title do
    if :persistent_term.get({__MODULE__, :fresh?}),
      do: Path.relative_to_cwd(folder()),
      else: "a build that may be older than its source"
  end

  @doc "Ends the program, because the build lacks a module or a function."
  def lacks(what) do
    stop(
      "there is no #{what} on the code path: run " <>
        "`MIX_ENV=#{env()} mix compile` in the checkout, or name its modules with -pa"
    )
  end

  defp stop(text) do
    IO.puts(:stderr, "adapter: " <> text)
    System.halt(2)
  end

  # As in Mix, an empty variable counts as none.
  defp env, do: with("" <- System.get_env("MIX_ENV", ""), do: "dev")

  # Where Mix has built the broker's application, such as _build/dev/lib/malachi.
  defp folder, do: Path.expand("../..", to_string(:code.which(Malachi.Broker)))

  @doc "The version of the broker's application, or nil."
  def version do
    Application.load(:malachi)
    with found when found != nil <- Application.spec(:malachi, :vsn), do: to_string(found)
  end

  # The source files that differ from what was compiled, or :unknown without a manifest of Mix.
  # Times would not do, because a checkout in CI is newer than its cached build.
  defp changed do
    with {:ok, manifest} <- File.read(Path.join(folder(), ".mix/compile.elixir")),
         [_ | _] = sources <- sources(:erlang.binary_to_term(manifest)) do
      project = project()
      for {file, facts} <- sources, not same?(Path.expand(file, project), facts), do: file
    else
      _ -> :unknown
    end
  rescue
    ArgumentError -> :unknown
  end

  # A module's own note of its source would be wrong in a checkout that was moved or copied.
  defp project do
    roots = [Path.expand("../../../..", folder()), File.cwd!()]
    member = Path.join("apps", Path.basename(folder()))
    projects = Enum.flat_map(roots, &[Path.join(&1, member), &1])
    Enum.find(projects, File.cwd!(), &File.exists?(Path.join(&1, "mix.exs")))
  end

  # The manifest's layout and its hash depend on the release of Elixir.
  defp sources(manifest) do
    parts = for part <- Tuple.to_list(manifest), is_list(part) or is_map(part), do: part

    Enum.flat_map(Enum.concat(parts), fn
      {file, facts} when elem(facts, 0) == :source -> [{file, facts}]
      facts when elem(facts, 0) == :source -> [{elem(facts, 1), facts}]
      _other -> []
    end)
  end

  defp same?(file, facts) do
    case File.read(file) do
      {:ok, text} ->
        Enum.any?([:md5, :blake2b, :blake2s, :sha256], &(hash(&1, text) in Tuple.to_list(facts)))

      {:error, _} ->
        false
    end
  end

  defp hash(:md5, text), do: :erlang.md5(text)

  defp hash(kind, text) do
    :crypto.hash(kind, text)
  rescue
    _ -> :unsupported
  end
end
