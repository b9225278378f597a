"""The report of `prove` in the mode `raft`: the theorem, what it assumes, and where it fails."""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from textwrap import fill
from typing import Any

from malachi_model.checker.bugs.protocol_bugs import PROTOCOL_BUGS
from malachi_model.checker.prove.engine.proxies import PREMISES
from malachi_model.checker.prove.proof_run import ProofSetup
from malachi_model.checker.prove.repaired.needed_repairs import NEEDED, missing_repairs
from malachi_model.checker.prove.repaired.proof import functions_of_reference
from malachi_model.checker.support.output import say
from malachi_model.checker.support.verdicts import Conclusion
from malachi_model.checker.support.wording import counted, listed
from malachi_model.spec.premises import in_words

Refuted = Sequence[tuple[str, Mapping[str, Any]]]
"""The proof steps that fail, each with the part of the inductive invariant that it breaks."""

WIDTH = 100
THEOREM = (
    "an acknowledged record stays on a majority of its replicas, and whatever a consumer was given"
    " stays in the log, until a request covers its removal; no other record has its offset"
)
COVERED = (
    "every offset, size, time and id; any number of frontends, brokers and messages",
    "lost, late and repeated messages; restarts, refreshes, failover, healing, retention, reads",
    "any number of segments, ranges, splits and merges, for the steps of an abstract log",
)
ASSUMPTIONS = (
    "the control plane is linearizable, reads included, and any one clock can make a segment old",
    "disks keep records and fences, brokers answer truthfully, and nobody moves a replica by hand",
    "a frontend installs its reads in the order in which they began, with its later commands",
    "a frontend treats all ranges, journal entries and records alike, whatever a record contains",
    *PREMISES,
)
LEFT_OUT: Mapping[str, str] = {
    "longer listings": "the proof runs the reference on a few segments, and once on 3,000",
    "cursors, skips and progress": "the theorem does not say that a consumer gets every record",
    "deleting and sealing topics, and moving them between vnodes": "one topic on one vnode",
}
"""What the search and the random runs check, and the proof does not cover, with reasons."""


def assumptions(asked: ProofSetup) -> list[str]:
    """Return what the proof assumes with these settings."""
    shown = f"{counted(asked.segments, 'segment')} of a range and a neighbouring range"
    return [
        f"what is proved for {shown} holds for any listing",
        "some steps are proved on less, and the argument that joins the two layers is prose",
        (
            f"each segment has {asked.replicas} replicas, placed without racks,"
            " and every node has the current ring"
        ),
        *ASSUMPTIONS,
    ]


def explaining_bugs(refuted: Refuted, repairs: Sequence[str]) -> list[dict[str, Any]]:
    """Return the known bugs that explain why proof steps fail, with their missing repairs."""
    found: dict[str, dict[str, Any]] = {}
    for name, need in NEEDED.items():
        steps = [step for step in need.steps if step in dict(refuted)]
        if steps and name not in repairs:
            bug = found.setdefault(
                need.protocol_bug, {"hole": need.protocol_bug, "repairs": [], "steps": []}
            )
            bug["repairs"].append(name)
            bug["steps"] += steps
    return [*found.values()]


def covered_functions(results: Iterable[Mapping[str, Any]]) -> dict[str, list[str]]:
    """Return the functions of the reference that the proof ran, and those that it did not."""
    ran = {name for each in results for name in each.get("functions", ())}
    return {"ran": sorted(ran), "not_run": sorted(functions_of_reference().keys() - ran)}


def print_theorem(conclusion: Conclusion, asked: ProofSetup) -> None:
    """Print whether the theorem is proved with these settings, and what it covers and assumes."""
    word = "proved" if conclusion.verdict == "PASS" else "NOT PROVED"
    print_wrapped(f"{word}: in the {conclusion.protocol}, {THEOREM}.")
    print_limits({"it covers": COVERED, "it assumes": assumptions(asked)}, LEFT_OUT)


def print_limits(sections: Mapping[str, Sequence[str]], left_out: Iterable[str]) -> None:
    """Print the lists below a theorem, by their headings, and then what it leaves out."""
    for heading, lines in sections.items():
        say(f"{heading}:")
        for line in lines:
            print_wrapped(f"  {line}", "    ")
    print_wrapped(f"only the search and the random runs check: {'; '.join(left_out)}")


def print_covered_functions(functions: Mapping[str, list[str]], *, is_verbose: bool) -> None:
    """Print how many of the reference's functions the proof ran; if verbose, list them all."""
    ran, left = (_group_by_module(functions[each]) for each in ("ran", "not_run"))
    total, untouched = sum(map(len, functions.values())), ", ".join(sorted(left.keys() - ran))
    said = f"it ran {len(functions['ran'])} of the {total} functions of the reference"
    if not is_verbose:
        print_wrapped(f"{said} (-v names them), and none of {untouched}")
        return
    for heading, modules in ((said, ran), ("it did not run", left)):
        say(f"{heading}:")
        for module, names in modules.items():
            print_wrapped(f"  {module}: {', '.join(names)}", "    ")


def print_failures(refuted: Refuted, repairs: Sequence[str], *, shows_all: bool) -> None:
    """Print why the proof fails: the known bugs, then the counterexamples that none explains.

    With `shows_all`, the explained counterexamples are printed too.
    """
    bugs = explaining_bugs(refuted, repairs)
    for each in bugs:
        closed = " and ".join(each["repairs"])
        counterexample = next(
            next(iter(it.variants)) for it in PROTOCOL_BUGS if it.name == each["hole"]
        )
        print_wrapped(
            f"KNOWN BUG {each['hole']} ({counterexample}), repaired by {closed};"
            " the proof fails where"
            f" {listed(each['steps'], 'or')}"
        )
    if bugs:
        say("`malachi-model findings NAME` shows a counterexample")
    for step, invariant in refuted:
        if shows_all or not missing_repairs(step, repairs):
            shown = invariant["refuted"]
            print_wrapped(
                f"REFUTED where {shown['label']}:"
                f" {in_words(invariant['law'])} [{invariant['clause']}]"
            )
            for line in (*shown["before"], "; ".join(shown["changes"])):
                if line:
                    print_wrapped(f"  {line}", "    ")


def _group_by_module(names: Iterable[str]) -> dict[str, list[str]]:
    """Group names of the form `module.function` by their module."""
    found = defaultdict(list)
    for name in names:
        module, _, function = name.partition(".")
        found[module].append(function)
    return found


def print_wrapped(text: str, indent: str = "  ") -> None:
    """Print a paragraph wrapped at `WIDTH`, with all lines but the first indented."""
    say(fill(text, WIDTH, subsequent_indent=indent, break_on_hyphens=False))
