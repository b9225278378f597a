"""`conform changes`: which rules to read again, because Malachi's source has changed."""

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

import click

from malachi_model.checker.conform.source.changes import (
    Commit,
    Source,
    history,
    read_source,
    record_of,
    rules_by_place,
    touching,
    version_of,
)
from malachi_model.checker.support.output import say
from malachi_model.checker.support.wording import counted, printable, wrapped
from malachi_model.reference.releases import NAMED, release_for


@click.command("changes")
@click.option(
    "--release",
    "named",
    type=click.Choice(list(NAMED)),
    help="Compare with this release. The default is the newest that is not above the version in"
    " the checkout's mix.exs.",
)
@click.argument("checkout", type=click.Path(path_type=Path, file_okay=False), default=Path())
def changes_command(named: str | None, checkout: Path) -> None:
    """List the rules to read again, because Malachi's functions have changed.

    It compares the source in CHECKOUT with the release that we model, and also lists the new
    commands of Metadata. It compiles and runs nothing, so it cannot say whether a change matters.
    """
    source = read_source(checkout)
    release = NAMED[named] if named else release_for(version_of(checkout))
    changed = {place: source.changed(place, release) for place in sorted(rules_by_place())}
    changed = {place: functions for place, functions in changed.items() if functions}
    commits = history(checkout, release, source) if changed else []
    say(f"compared with Malachi {release.version} ({release.commit[:8]})")
    for line in change_lines(source, changed, commits or []):
        say("\n".join(wrapped(printable(line), "    ")))
    if commits is None:
        say(f"Git does not have {release.commit[:8]} here, so no commit is named.")
    new = sorted(source.commands.difference(record_of(release).commands))
    if new:
        say("\n".join(wrapped(f"new commands of Metadata: {', '.join(new)}", "    ")))
    rules = {rule for place in changed for rule in rules_by_place()[place]}
    say(f"{counted(len(rules), 'rule')} to read again, and {counted(len(new), 'new command')}")
    if rules:
        say("Next: `malachi-model spec RULE` prints a rule, and `conform run` tests the frontend.")


def change_lines(
    source: Source, changed: Mapping[str, Sequence[str]], commits: Sequence[Commit]
) -> Iterator[str]:
    """Yield each changed place with its rules, changed functions and commits, then the subjects."""
    for place, functions in changed.items():
        yield f"{place}: {', '.join(rules_by_place()[place])}"
        names = [name.removeprefix(place.partition(".")[0] + ".") for name in functions]
        yield f"  changed: {', '.join(names)}" if place in source.functions else "  it is gone"
        if own := touching(commits, functions):
            yield f"  in: {', '.join(commit.id or commit.subject for commit in own)}"
    everything = {name for functions in changed.values() for name in functions}
    yield from (f"commit {commit}" for commit in touching(commits, everything) if commit.id)
