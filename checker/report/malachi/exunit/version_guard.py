"""The Elixir code that stops a test file on a version of Malachi that it does not fit.

Our tests are meant to fail. A test that fails in its setup, because a function is missing, would
therefore look like a confirmed bug. So each file first checks that its functions exist.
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
needed = ~w(
$functions
)

missing =
  Enum.reject(needed, fn name ->
    [_, module, function, arity] = Regex.run(~r{(.+)\\.(.+)/(.+)}, name)
    module = Module.concat(Malachi, module)

    Code.ensure_loaded?(module) and
      function_exported?(module, String.to_atom(function), String.to_integer(arity))
  end)

if missing != [] do
  IO.puts(:stderr, """
  These tests do not fit this version of Malachi, which lacks #{Enum.join(missing, ", ")}.
  They were written for $module at commit $commit of $repository.
  Check out that commit, or adapt $file.\\
  """)

  System.halt(1)
end

''')


def called_functions(file_name: str) -> Sequence[str]:
    """Return the functions of Malachi that one of our Elixir files calls, as `Broker.open/1`."""
    listed = shipped_toml("malachi_model.checker.report.malachi.exunit", "called_functions.toml")
    return tuple(listed[file_name])


def version_guard(file_name: str, tested_module: str) -> str:
    """Return the code that goes at the top of an Elixir file which tests a module of Malachi."""
    names = " ".join(called_functions(file_name))
    return GUARD.substitute(
        functions=fill(names, 98, initial_indent="  ", subsequent_indent="  "),
        module=tested_module,
        commit=OLDEST.commit[:8],
        repository=REPOSITORY,
        file=file_name,
    )
