"""Repeats the report of a check whose inputs are unchanged, before any slow import.

A stale pass would be far worse than a slow one, so the key is coarse: the command line, the
environment, Python and its packages, and each byte of the sources. A check that might read anything
else is not repeated. It still finds its searches and runs in the cache, whose keys are finer.
"""

import ast
import os
import sys
from collections.abc import Callable
from contextlib import suppress
from functools import wraps
from hashlib import blake2b
from os.path import isdir
from pathlib import Path

import click
from click.core import ParameterSource

from malachi_model.checker.search.cache import read_file, write_file
from malachi_model.checker.search.fingerprints import IMPURE_BUILTINS, PURE, digest
from malachi_model.checker.support.byte_code import has_stale_byte_code
from malachi_model.checker.support.checkouts import FOLDERS, INSTALLED, source_files
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.output import complain, say
from malachi_model.checker.support.processes import STARTED
from malachi_model.checker.support.report_files import (
    configuration_with_fixes,
    default_configuration,
)

PLAIN_OPTIONS = {
    *("level", "protocol", "first_seed", "workers"),
    *("is_fail_fast", "skips_proof", "plays_all_defects"),
}
"""The options that neither read nor write a file, and leave the report a plain text."""
OF_THE_SHELL = {"_", "OLDPWD", "SHLVL"}
LOADERS = {
    *("reference/__init__.py", "spec/__init__.py", "spec/laws/__init__.py"),
    *("spec/clauses.py", "spec/values.py"),
}
"""The modules that load other files of the sources, or generate code."""


def repeating(check: Callable[..., int]) -> Callable[..., int]:
    """Let the command repeat its stored report, if there is one."""

    @wraps(check)
    def repeat_or_check(*arguments: object, **options: object) -> int:
        code = None
        if _is_plain_command() and (sources := _hash_of_sources()):
            key = f"verdicts/{digest(sources + _surroundings())}"
            click.get_current_context().meta[__name__] = key, sources
            code = _repeat(key)
        return check(*arguments, **options) if code is None else code

    return repeat_or_check


def _surroundings() -> str:
    variables = sorted(it for it in os.environ.items() if it[0] not in OF_THE_SHELL)
    packages = [sorted(Path(folder).glob("*.dist-info")) for folder in filter(isdir, sys.path)]
    return ascii((sys.orig_argv, sys.version, variables, packages))


def _hash_of_sources() -> str | None:
    """Return None if a file cannot be read, or was saved after this process began."""
    key = blake2b()
    try:
        for path in source_files(INSTALLED, *FOLDERS):
            content = path.read_bytes()
            if path.stat().st_ctime >= STARTED:  # the code that runs may be older
                return None
            key.update(f"{path!a} {len(content)} ".encode() + content)
    except OSError:
        return None
    return key.hexdigest()


def _repeat(key: str) -> Exit | None:
    """Print the stored report and return its exit code; None if it is missing or damaged."""
    checksum, _, content = (read_file(key) or "").partition("\n")
    if checksum != digest(key + content):
        return None
    code, _, report = content.partition("\n")
    complain("nothing has changed, so this repeats the last report; --no-cache checks again")
    say(report)
    return Exit(int(code))


def store(code: Exit, report: str) -> None:
    """Store a report, if the key that the check began with covers all that it has read."""
    context = click.get_current_context(silent=True)
    if context is None or __name__ not in context.meta:
        return
    key, sources = context.meta[__name__]
    content = f"{int(code)}\n{report}"
    with suppress(OSError, SyntaxError, ValueError):
        modules = (path for path in source_files(INSTALLED, *FOLDERS) if path.suffix == ".py")
        if stale := next(filter(has_stale_byte_code, modules), None):
            complain(
                f"the byte code of {stale} is out of date, and this report may be too:"
                " delete the __pycache__ beside it, and check again"
            )
        elif are_rules_self_contained() and sources == _hash_of_sources():
            write_file(key, f"{digest(key + content)}\n{content}")


def _is_plain_command() -> bool:
    context = click.get_current_context()
    others = map(context.get_parameter_source, context.params.keys() - PLAIN_OPTIONS - {"names"})
    return (
        # A program that calls the command may have changed the model in memory.
        sys.argv[1:2] == ["check"]
        and Path(sys.argv[0]).name in {"malachi-model", "__main__.py"}
        and not context.params["names"]
        and all(source is ParameterSource.DEFAULT for source in others)
        and default_configuration() is None
        and configuration_with_fixes() is None
        and os.environ.get("MALACHI_MODEL_NO_CACHE", "") in {"", "0"}
        and os.environ.get("GITHUB_ACTIONS") != "true"  # its annotations are no plain text
    )


def are_rules_self_contained() -> bool:
    """Return whether the rules and invariants use only the sources and pure libraries."""
    return all(map(_is_self_contained, source_files(INSTALLED, "spec", "reference")))


def _is_self_contained(path: Path) -> bool:
    if path.suffix != ".py" or path.relative_to(INSTALLED).as_posix() in LOADERS:
        return True
    modules = set()
    for node in ast.walk(ast.parse(path.read_bytes())):
        if isinstance(node, ast.Import):
            modules |= {alias.name for alias in node.names}
        elif isinstance(node, ast.ImportFrom):
            # `PURE` also has single functions of modules that are not pure as a whole.
            module = "." * node.level + (node.module or "")
            modules |= {f"{module}.{alias.name}" for alias in node.names} - PURE
        # The cache of searches refuses calls of these two, and `id` is a common name of a field.
        elif isinstance(node, ast.Name) and node.id in IMPURE_BUILTINS - {"id", "hash"}:
            return False
    tops = {name.removeprefix("malachi_model.").partition(".")[0] for name in modules}
    return tops <= {*PURE, *FOLDERS}
