"""`malachi-model explain`: describes any id that another command prints."""

from typing import Literal

import click

from malachi_model.checker.commands.options import format_option_for
from malachi_model.checker.report.common.fact_tables import plain_facts, rendered, rich_facts
from malachi_model.checker.report.lookup.catalogues import IdEntry
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.output import is_terminal, say
from malachi_model.checker.traceability import broker_map

Form = Literal["text", "json", "mermaid", "markdown"]


@click.command()
@click.argument("words", metavar="ID", nargs=-1, required=True)
@format_option_for(
    "text",
    "json",
    "mermaid",
    "markdown",
    said="Print text for people, one JSON object, only the sequence diagram (mermaid), or a"
    " Markdown page.",
)
def explain(words: tuple[str, ...], form: Form) -> int:
    """Explain any id or term that another command prints.

    ID can be a rule (ROL-3), an invariant, a known bug (expired-range), one of its counterexamples
    (F6), a repair (keep-edge), an experimental fix (F1-remedy), a seeded defect (D02, T01), an
    assumption (A1), a scope, a chapter or a lesson. It can also be a name from the conformance
    tests or from a report of `judge`, such as a call, a scenario, a level (L2) or an anomaly. Terms
    of the manual work too, such as fence or "control plane", and so do modes (raft) and versions of
    the client protocol (G3). Terms of Kafka and Raft, such as ISR, are translated into ours. For
    any other words, the command searches the whole manual. `legend` gives the notation of runs.

    For a function of Malachi.Broker (record_seal/5) or an issue that its document names ('#41'), it
    prints the code, rules and races. For a property (S21), it says in which protocols that holds.

    Letter case and leading zeros do not matter. If an id has several meanings, the command prints
    all of them. For an invariant, a seeded defect or a counterexample, it also prints the shortest
    run that shows the violation.
    """
    name = " ".join(words)
    # With its arity, a name can only mean a function, so no other catalogue has to be loaded.
    if form == "text" and "/" in name and (function := broker_map.function_named(name)):
        known = dict.fromkeys(broker_map.call_facts(function.call))
        entry = IdEntry("call", function.call.name, tuple(known))
        facts, story = broker_map.call_story(entry)
        if is_terminal():
            say("\n".join([rendered(rich_facts(entry.heading, facts)), *story]), is_styled=True)
        else:
            say("\n".join([*plain_facts(entry.heading, facts), *story]))
        return Exit.OK
    from malachi_model.checker.explain.meanings import print_meanings  # noqa: PLC0415 - slow to import

    return print_meanings(name, form)
