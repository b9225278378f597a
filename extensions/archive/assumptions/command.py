"""`malachi-model assumptions`: what the protocol relies on, and what breaks without it."""

from collections.abc import Iterator

import click

from malachi_model.checker.commands.options import format_option
from malachi_model.checker.findings.searches import recorded_checklist
from malachi_model.checker.model.malachi.counterexamples.assumptions import assumption_named
from malachi_model.checker.report.common.endings import (
    end_listing,
    end_with_json,
)
from malachi_model.checker.report.malachi.bugs import expectations
from malachi_model.checker.report.malachi.bugs.expectations import print_results
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.inputs import shipped_toml
from malachi_model.checker.support.output import Format, say
from malachi_model.checker.support.wording import counted
from malachi_model.extensions.archive.assumptions.listed import ASSUMPTIONS

PARTS = shipped_toml("malachi_model.extensions.archive.assumptions", "checklist.toml")["part"]


@click.command()
@click.argument("names", nargs=-1, metavar="[ASSUMPTION...]")
@click.option(
    "--checklist",
    "is_checklist",
    is_flag=True,
    help="Print the assumptions as a Markdown checklist, for reviewing a change to the server.",
)
@format_option
def assumptions(names: tuple[str, ...], is_checklist: bool, form: Format) -> int:
    """Show what goes wrong if an assumption about disks, networks or operators is false.

    The command drops one assumption at a time, and reports which invariant is then violated. If
    none is violated, it reports how many states it searched. If you name an ASSUMPTION, such as A1,
    you also see the shortest counterexample.
    """
    if is_checklist:
        if names or form == "json":
            raise CommandError("--checklist prints one page, and takes no ASSUMPTION or --format")
        say("\n".join(checklist()))
        return Exit.OK
    chosen = expectations.select_named("assumption", names, ASSUMPTIONS, assumption_named)
    searched = expectations.search_recorded([expectations.expectation_of(each) for each in chosen])
    checked = recorded_checklist(searched.checklist_items())
    if form == "json":
        rows = [
            {
                "sentence": assumption.sentence,
                "clause": assumption.rule_id,
                "without": assumption.without,
                "clients_see": assumption.clients_see,
                "law": each.caught_by,
                "states": each.states if each.trace is None else None,
                **each.as_json(),
            }
            for each in searched.caught
            for assumption in chosen
            if assumption.name == each.record.name
        ]
        content = {"assumptions": rows, "unsearched": searched.unsearched}
        return end_with_json(checked, "assumptions", content)
    print_results(searched.caught, is_told=bool(names))
    fallen = len(searched.caught) - len(searched.missed)
    say(f"{counted(len(searched.caught), 'assumption')}, {fallen} that an invariant depends on")
    return end_listing(checked)


def checklist() -> Iterator[str]:
    """Yield the lines of the Markdown checklist of what a frontend assumes of its callers."""
    yield from ("# Checklist for a change around the Broker", "")
    yield (
        "The Broker is safe only if its callers keep these assumptions. Ask each question that your"
        " change touches; the safe answer is yes. `malachi-model assumptions A21` and"
        " `malachi-model findings F63` show the shortest run in which a no does harm."
        " **Not today** marks a known bug of Malachi."
        " `malachi-model assumptions --checklist` prints this page."
    )
    for part in PARTS:
        yield from ("", f"## {part['name']}", "")
        for each in part["questions"]:
            mark = " **Not today.**" if each.get("is_broken") else ""
            yield f"- [ ] {each['ask']} If not, {each['otherwise']}. ({each['of']}){mark}"
