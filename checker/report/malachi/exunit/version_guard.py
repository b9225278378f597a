"""The Elixir code that stops a test on a version of Malachi that it does not fit.

Our tests are meant to fail. A test that fails in its setup, because a function is missing, would
therefore look like a confirmed bug. So each test first calls `require_functions!`, whose error says
what is missing. It fails only that test, and the rest of the suite runs.
"""

from collections.abc import Sequence
from string import Template
from textwrap import fill

from malachi_model.checker.model.malachi.bugs.bugs import (
    REPOSITORY,
)
from malachi_model.checker.support.inputs import shipped_toml
from malachi_model.reference.releases import OLDEST

GUARD = Template('''\
  # Without these functions, a test would fail in its setup, which says nothing about a bug.
  @needed ~w(
$functions
  )

  defp require_functions! do
    missing =
      Enum.reject(@needed, fn name ->
        [_, module, function, arity] = Regex.run(~r{(.+)\\.(.+)/(.+)}, name)
        module = Module.concat(Malachi, module)

        Code.ensure_loaded?(module) and
          function_exported?(module, String.to_atom(function), String.to_integer(arity))
      end)

    if missing != [] do
      raise """
      This test does not fit this version of Malachi, which lacks #{Enum.join(missing, ", ")}.
      It was written for $module at commit $commit of $repository.
      Check out that commit, or adapt $file.\\
      """
    end
  end
''')


def called_functions(file_name: str) -> Sequence[str]:
    """Return the functions of Malachi that one of our Elixir files calls, as `Broker.open/1`."""
    listed = shipped_toml("malachi_model.checker.report.malachi.exunit", "called_functions.toml")
    return tuple(listed[file_name])


def with_version_guard(source: str, file_name: str, tested_module: str) -> str:
    """Return an Elixir module that tests one of Malachi's, with `require_functions!` at its end."""
    names = " ".join(called_functions(file_name))
    guard = GUARD.substitute(
        functions=fill(names, 98, initial_indent="    ", subsequent_indent="    "),
        module=tested_module,
        commit=OLDEST.commit[:8],
        repository=REPOSITORY,
        file=file_name,
    )
    return source.removesuffix("end\n") + f"\n{guard}end\n"
