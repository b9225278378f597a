"""`make record`: writes again whatever is derived from the rules, unless something is broken.

Run it as `python -m tests.record [STATES]`. Beside the default scopes it repeats the searches that
tests repeat, or with STATES all whose recorded size is smaller.
"""

import re
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import NamedTuple

from extensions.target.tests.support.target_chapter import derived_files
from malachi_model.checker.machine.scopes.scope_types import SMALL_STATES
from malachi_model.checker.model.malachi.counterexamples.catalogue import COUNTEREXAMPLES
from malachi_model.checker.model.malachi.defects.defects import DEFECTS_BY_NAME
from malachi_model.checker.model.parallel.parallel_searches import Job, Searches
from malachi_model.checker.model.scopes.counts import recorded_counts
from malachi_model.checker.model.scopes.scopes import ALL_SCOPES, BEYOND, OPEN, scope_named
from malachi_model.checker.prove.contracts.claims import CLAIMS
from malachi_model.checker.prove.contracts.record import recorded_claims
from malachi_model.checker.scope_files.scope_levels import Level
from malachi_model.checker.scope_files.scopes_file import read_entries_of
from malachi_model.checker.search.chosen_invariants import build_without_invariants
from malachi_model.checker.support.atomic_files import locked
from malachi_model.checker.support.output import write_file
from malachi_model.checker.support.processes import cores
from malachi_model.checker.versions import recorded_rules
from malachi_model.extensions.archive.assumptions.listed import ASSUMPTIONS
from malachi_model.extensions.target.prove.last_proof import LastProof
from malachi_model.extensions.tools.mutants.mutants import mutants_of, outdated_survivors, survivors
from malachi_model.extensions.tools.pages import api_page
from malachi_model.extensions.tools.traceability.necessity import UNCOUNTED, read_entries
from tests.support.pages import files as pages_of_results

ROOT = Path(__file__).resolve().parents[1]
SCOPES_FILE = "checker/model/scopes/scopes.toml"
COUNTEREXAMPLES_FILE = "checker/model/malachi/counterexamples/catalogue.toml"
ARCHIVED_FILE = "extensions/archive/scopes/scopes.toml"
ASSUMPTIONS_FILE = "extensions/archive/assumptions/assumptions.toml"
NECESSITY_FILE = "extensions/tools/traceability/necessity.toml"
RECORDS = (
    *(SCOPES_FILE, "checker/generated/layers.txt", "checker/generated/counts.txt"),
    *(ARCHIVED_FILE, COUNTEREXAMPLES_FILE, ASSUMPTIONS_FILE, NECESSITY_FILE),
    *(
        "extensions/target/scopes/scopes.toml",
        "extensions/target/generated/target_invariants.txt",
        "checker/generated/malachi_invariants.txt",
    ),
)
FEW_STATES = 3_000
"""Tests repeat the searches of `beyond` and of `necessity.toml` only below this size."""


class RefusedError(Exception):
    """A search or a command did not end as it has to."""


class Figure(NamedTuple):
    """A number of states that a file records for a search which is no listed scope."""

    name: str
    file: str
    before: str
    """A regex for the text from the start of the entry up to the number."""
    states: int
    limit: int
    """By default the search is repeated only if `states` is less than this."""
    build: Callable
    is_broken: bool = False
    """Whether the search ends in a known counterexample."""


def figures() -> Iterator[Figure]:
    """Yield the sizes of remedies, assumptions, `necessity.toml` and raised bounds."""

    def states_of(key, name):
        return rf'\n{key} = "{name}"$.*?^states = '

    for it in (each for each in COUNTEREXAMPLES if each.remedy):
        failing = sorted(it.remedy.failing_in(it.scope, it.scope))
        build = partial(build_without_invariants, partial(it.remedy.build, it.scope), failing)
        before = states_of("name", it.name)
        yield Figure(it.name, COUNTEREXAMPLES_FILE, before, it.remedy.states, SMALL_STATES, build)
    for it in (each for each in ASSUMPTIONS if each.invariant is None):
        before = states_of("name", it.name)
        yield Figure(it.name, ASSUMPTIONS_FILE, before, it.states, SMALL_STATES, it.build)
    for it in (
        each for each in read_entries().values() if each.change and each.states != UNCOUNTED
    ):
        build = partial(
            build_without_invariants,
            partial(DEFECTS_BY_NAME[it.change].put_into, it.scope),
            [it.invariant],
        )
        yield Figure(
            it.invariant,
            NECESSITY_FILE,
            states_of("invariant", it.invariant),
            it.states,
            FEW_STATES,
            build,
        )
    for it in (each for each in BEYOND if each.ended != OPEN):
        before = rf'\n\["?{re.escape(it.scope)}"?\.beyond\]$.*?^"?{it.bound}"? = \["[^"]*", '
        scope = scope_named(it.name)
        file = ARCHIVED_FILE if scope.is_archived else SCOPES_FILE
        yield Figure(it.name, file, before, it.states, FEW_STATES, scope.build, bool(it.ended))


def with_states(text: str, figure: Figure, states: int) -> str:
    """Return the text of a figure's file with another number of states for it."""
    found = re.search(rf"{figure.before}([\d_]+)", text, re.MULTILINE | re.DOTALL)
    assert found is not None and int(found[1]) == figure.states, figure.name  # noqa: PT018 - one fact
    return text[: found.start(1)] + f"{states:_}" + text[found.end(1) :]


def record_figures(chosen: list[Figure], root: Path = ROOT) -> None:
    """Search each figure's model, and write its size. Refuse if a verdict has changed."""
    jobs = [Job(each.build, is_small=True) for each in chosen]
    with Searches() as searches:
        reports = dict(searches.run_all(jobs, cores()))
    for at, figure in enumerate(chosen):
        report = reports.get(at)
        if report is None or (report.trace is not None) != figure.is_broken:
            raise RefusedError(f"{figure.name} in {figure.file} does not end as recorded")
        if report.states != figure.states:
            file = root / figure.file
            with locked(file):
                write_file(file, with_states(file.read_text("utf-8"), figure, report.states))


def renumber_survivors() -> None:
    """Give each listed survivor whose number an edit has shifted the new name of its change."""
    file, mutants = ROOT / "extensions/tools/mutants/survivors.toml", mutants_of(ROOT / "reference")
    outdated, names = outdated_survivors(survivors(), mutants), {}
    for old in (each for each in survivors() if each.name in outdated):
        site = old.name.rpartition(":")[0] + ":"
        same = [it.name for it in mutants if it.name.startswith(site) and it.change == old.change]
        if len(same) == 1:
            names[old.name] = same[0]
    name = re.compile(r'(?m)(?<=^name = ").*(?="$)')
    with locked(file):
        write_file(file, name.sub(lambda it: names.get(it[0], it[0]), file.read_text("utf-8")))


@contextmanager
def restored_on_error(files: list[Path]) -> Iterator[None]:
    """Give the files their old content again if the block raises, or is interrupted."""
    old = {each: each.read_bytes() for each in files}
    try:
        yield
    except BaseException:
        for each, content in old.items():
            write_file(each, content)
        raise


def run_command(*arguments: str) -> None:
    """Run `malachi-model` in a process of its own, and refuse unless it exits with 0."""
    shown = " ".join(["malachi-model", *arguments[:2], *["..."] * (len(arguments) > 2)])
    print(f"== {shown}", flush=True)  # noqa: T201 - a script
    command = [sys.executable, "-m", "malachi_model.checker", *arguments]
    if subprocess.run(command, cwd=ROOT, check=False).returncode:
        raise RefusedError(f"`{shown}` failed")


def recordable_scopes() -> list:
    """Return the scopes outside the default check whose sizes `scopes.toml` keeps."""
    entries = read_entries_of("")
    listed = [each for each in ALL_SCOPES if each.name in entries]
    return [each for each in listed if each.size and each.level is not Level.QUICK]


def record_sizes(limit: int | None) -> int:
    """Record the counted scopes and the small searches; return how many larger ones are left."""
    others = recordable_scopes()
    small = [
        each.name
        for each in others
        if each.is_counted or each.size.states < (limit or SMALL_STATES)
    ]
    every = list(figures())
    chosen = [each for each in every if each.states < (limit or each.limit)]
    run_command("check", "--record")
    run_command("check")  # this adds the defects and known counterexamples
    if small:
        run_command("check", "--record", *small)
    record_figures(chosen)
    return len(others) - len(small) + len(every) - len(chosen)


def record_proof() -> None:
    """Prove again, and record, whatever is stale of the contracts and of the target's proof."""
    for protocol in CLAIMS:
        if recorded_claims(protocol) is None:
            run_command("prove", f"--protocol={protocol}", "--contracts", "--edited", "--record")
    if LastProof().edited:
        run_command("prove", "--protocol", "target", "--record")


def main(limit: int | None = None) -> str | None:
    """Record the sizes, listed mutants, pictures, pages and proof; return why not, or None."""
    records = [ROOT / each for each in (*RECORDS, recorded_rules.FILE)]
    try:
        with restored_on_error(records):
            left = record_sizes(limit)
    except RefusedError as error:
        return f"nothing is recorded: {error}"
    print(f"{left} larger searches keep their sizes: `make record STATES=N` repeats those below N")  # noqa: T201 - a script
    renumber_survivors()
    write_file(ROOT / "docs/reference/python.md", api_page.page())
    for path, text in derived_files().items():
        write_file(path, text)
    try:
        run_command("draw")
        run_command("spec", "--break")
    except RefusedError as error:
        return f"the sizes are recorded, but {error}"
    try:
        # It comes last: a correct change may need a new guarantee before it can be proved.
        record_proof()
    except RefusedError as error:
        return f"the sizes are recorded, but {error}: see extensions/target/docs/prove-a-change.md"
    finally:
        # Also after a failed proof, so that the table stops saying "proved".
        recorded_counts.cache_clear()
        pages_of_results.write_all()
    return None


if __name__ == "__main__":
    if not re.fullmatch("[0-9]*", given := " ".join(sys.argv[1:])):
        sys.exit(f"STATES is {given!r}: give a number of states, as in STATES=200000")
    sys.exit(main(int(given) if given else None))
