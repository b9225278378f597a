"""Opens what a user's Python program has given to `check`: its scope, rules and counterexample.

A case file cannot hold a function, so the program runs in the explorer's own process. Only the
command line does that. A link names a program that has run, and never runs one.
"""

import runpy
import sys
from contextlib import redirect_stdout, suppress
from io import StringIO
from pathlib import Path
from traceback import extract_tb

from malachi_model.checker.library.checking import FINISHED, FinishedCheck
from malachi_model.extensions.tools.explorer.stepping.machine_stepping import MachineStepper
from malachi_model.extensions.tools.explorer.stepping.subjects import PROGRAMS, ExplorerSubject
from malachi_model.extensions.tools.explorer.views.links import ExplorerError, Link


def link_to_program(path: Path) -> Link:
    """Run a program, and open its first counterexample of the machine, or else its first scope."""
    checks = [check for check in _checks_in(path) if check.scope.machine]
    if not checks:
        raise ExplorerError(
            f'{path} checks no scope of the machine: let it call check("machine:produce=1", ...)'
        )
    scope, trace, invariants = next((check for check in checks if check.trace), checks[0])
    stage = MachineStepper(scope.build(), None, invariants)
    visits = stage.replay(stage.first, trace.moves if trace else ())
    found = "This is its shortest counterexample." if trace else "It found no counterexample."
    if invariants:
        found += " Other rules beside it are checked without your invariants."
    PROGRAMS[path.name] = ExplorerSubject(
        path.name,
        f"The machine as your program has checked it. {found}",
        scope.full_name or scope.name,
        rule=path.name,
        recorded=tuple(visit.token for visit in visits[1:]),
        stages={path.name: stage},
    )
    return Link(path.name)


def _checks_in(path: Path) -> list[FinishedCheck]:
    """Run a program as `python` would, but without its output. Raises ExplorerError."""
    if not path.is_file():
        raise ExplorerError(f"{path} is not a file: name a Python program that calls check")
    checks: list[FinishedCheck] = []
    collecting = FINISHED.set(checks)
    arguments = sys.argv
    sys.argv = [str(path)]
    sys.path.insert(0, str(path.resolve().parent))  # it stays, as a rule may import when it runs
    try:
        with redirect_stdout(StringIO()), suppress(SystemExit):
            runpy.run_path(str(path), run_name="__main__")
    except Exception as error:  # noqa: BLE001 - it is the user's code
        # `assert check(...)` fails on the very counterexample that the user wants to see.
        if not (isinstance(error, AssertionError) and checks and checks[-1].trace):
            raise ExplorerError(_error_line(path, error)) from None
    finally:
        sys.argv = arguments
        FINISHED.reset(collecting)
    return checks


def _error_line(path: Path, error: Exception) -> str:
    lines = [it.lineno for it in extract_tb(error.__traceback__) if it.filename == str(path)]
    place = f"{path}:{lines[-1]}" if lines else path
    said = f"{type(error).__name__}: {error}".splitlines()[0].removesuffix(": ")
    return f"{place} raises {said}. `python {path}` shows the details"
