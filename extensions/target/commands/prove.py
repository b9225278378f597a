"""`prove --protocol target`: runs the obligations, and reports the theorem or a counterexample."""

import json
import math
from collections.abc import Iterable, Sequence
from contextlib import suppress
from functools import cache, partial
from typing import Any

from malachi_model.checker.prove import proof_run
from malachi_model.checker.prove.engine.proxies import PREMISES
from malachi_model.checker.prove.proof_run import Plain, ProofSetup, crashed_result
from malachi_model.checker.prove.reports.arguments import TargetOptions
from malachi_model.checker.prove.reports.checklists import (
    IF_UNDECIDED,
    obligation_items,
    with_defect,
)
from malachi_model.checker.prove.reports.durability import print_limits, print_wrapped
from malachi_model.checker.prove.reports.inductive import print_invariant_table, print_open_points
from malachi_model.checker.prove.reports.outcome import ProofOutcome
from malachi_model.checker.report.common.edited_code import edited_code_lines
from malachi_model.checker.support.errors import RuleError
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.output import Format, complain, say
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.verdicts import (
    Checklist,
    Conclusion,
    Item,
    Passed,
    Untested,
    conclude,
    protocol_title,
)
from malachi_model.checker.support.wording import counted
from malachi_model.checker.versions.edits import edited_definitions
from malachi_model.checker.versions.watched_edits import edits_of_other_protocols
from malachi_model.extensions.target.commands.reaching import EDITED_RUNS, look_for_harm
from malachi_model.extensions.target.model.defects.catalogue import target_defect_named
from malachi_model.extensions.target.prove import last_proof
from malachi_model.extensions.target.prove.bounds.constants import untested_constants
from malachi_model.extensions.target.prove.bounds.large_runs import LARGE_RUNS
from malachi_model.extensions.target.prove.bounds.narrowing import (
    QUORUM_SIZES,
    UNTAKEN,
    WIDER,
    Bounds,
    narrowings,
)
from malachi_model.extensions.target.prove.bounds.sampling import Sample, names_of
from malachi_model.extensions.target.prove.guards import (
    EVIDENCE,
    Doubt,
    doubts,
    doubts_of_source,
    doubts_of_uniformity,
    unreached_edits,
)
from malachi_model.extensions.target.prove.induction.lemmas import CONCLUSION
from malachi_model.extensions.target.prove.induction.obligations import ROLES, obligations
from malachi_model.extensions.target.prove.worker import target_prover

THEOREM = (
    "a record that was acknowledged or served stays on an intact copy in its segment's replica"
    " set, at its offset and below the sealed end, until a request allows its deletion, as long as"
    " fewer than half of the segment's copies are lost or damaged; no other record is acknowledged"
    " or served at that offset"
)
COVERED = (
    "every offset, size, time and id, and any number of records, moves, frontends and coordinators",
    "lost, late and repeated messages; crashes; lost disks and damaged copies, one after the other",
)
ASSUMPTIONS = (
    "a vnode's log is linearizable, and further vnodes join as the second does",
    "no node lies, a store is told of damage, and a new disk gets an id that no disk has had",
    "no client has # in its name, or uses the id of a request for other records",
    "a role treats what lies beyond the bounds as it treats what lies within them",
    "a step that fails an assertion or a lookup is a crash, and changes and sends nothing",
    *PREMISES,
)
LEFT_OUT = {
    "how soon a new policy applies": "any policy that was once bound to a topic covers a removal",
    "cursors, skips and progress": "the theorem does not say that a consumer gets every record",
    "that a batch is in only one segment": "the theorem is about each offset, not each request",
}
"""What the search and the random runs check, and the proof does not cover, with reasons."""


REST = "the theorem"
"""The name of the result that says that some obligations were not chosen."""
UNREACHED = "an edited branch"
"""The name of each result that says what the chosen obligations have left untried of an edit."""


class _EndError(Exception):
    """Ends the proof at its first counterexample, or at its limit."""


def bounds_of(asked: ProofSetup) -> list[str]:
    """Return what the proof keeps small with these settings."""
    listed = counted(asked.segments, "segment")
    return [
        f"a segment has {asked.replicas} replicas, and a step sees one more broker",
        f"the functions that count a majority are proved for up to {max(QUORUM_SIZES)} replicas",
        f"a step sees up to {listed} of a topic, and few of all other things: -v lists them",
    ]


def defect_name(defect: str) -> str:
    """Return the exact name of a defect of the target; raise CommandError if there is none."""
    found = target_defect_named(defect)
    if found is None:
        raise CommandError(
            f"the target protocol has no defect {defect}:"
            " `malachi-model defects --protocol target` lists them"
        )
    return found.name


def prove_target(
    words: Sequence[str], asked: ProofSetup, defect: str | None, jobs: int, wanted: TargetOptions
) -> list[Plain]:
    """Return the results of the obligations, up to the first that is refuted.

    `words` or `is_edited` choose a part of them. Up to `runs` random runs may refute an edit that
    they leave undecided. Raises RuleError if a rule misbehaves.
    """
    is_edited, records, is_uniform, runs, _ = wanted
    is_default = not words and not defect and Bounds(asked.replicas, asked.segments) == Bounds()
    if (is_edited or records) and (not is_default or is_edited == records):
        raise CommandError(
            "--edited and --record are about the default proof: give one of them, and no part,"
            " --defect, --replicas or --segments"
        )
    every, last = list(obligations()), last_proof.LastProof()
    touched = last.touched(every)
    chosen = {*touched, CONCLUSION} if is_edited else chosen_obligations(every, words)
    names = [name for name in dict.fromkeys(touched + every) if name in chosen]
    part = f"{len(names)} of " if len(names) < len(every) else ""
    cost = "the full proof takes about four CPU minutes"
    complain(f"{part}{counted(len(every), 'obligation')} to prove; {cost}")
    if is_edited and last_proof.RULES in last.edited:
        complain("the rules before this edit have no recorded proof, so no obligation is skipped")
    is_theorem = is_edited or not part
    unsure = doubts_of_uniformity(last) if is_theorem and not is_uniform else []
    samples = last.samples(names) if is_theorem else []
    try_runs = cache(partial(_results_of_runs, asked, defect, runs if samples else 0, jobs))

    # All that runs edited code comes first, since a counterexample ends the proof.
    first = last.running(names) or names
    _expect(names + names_of(samples))
    done = prove_until_refuted([*first, *samples], asked, defect, jobs)
    results = without_quiet_samples(done, samples)
    rest = [name for name in names if name not in first]
    if rest and not _is_refuted(results):
        if (unsure or _is_undecided(results)) and _is_refuted(try_runs()):
            results += try_runs()
        else:
            results += prove_until_refuted(rest, asked, defect, jobs)
    METER.skip_rest()
    results.sort(key=lambda result: [*every, result["step"]].index(result["step"]))
    if not _is_refuted(results):
        _note_crashes(results, is_whole=not part)
        if is_theorem:
            open_points = [*doubts(results, last.called_outside(names) if part else ()), *unsure]
        else:
            left = counted(len(every) - len(names), "obligation")
            open_points = [Doubt(UNREACHED, why) for why in unreached_edits(results)]
            open_points.append(Doubt(REST, f"it needs the other {left} too"))
        compared = {number for each in results for number in each.get("constants", ())}
        has_new_limit = untested_constants(compared, last.called_outside(()) - last.edited)
        if saved := doubts_of_source(last):
            open_points = saved  # the other doubts may be about a text that was never run
        elif _is_undecided(results) or has_new_limit or (is_theorem and open_points):
            results += try_runs()
        elif records:
            last.record(results)
        results += map(_result_of_doubt, open_points)
    return [{key: each[key] for key in each if key not in EVIDENCE} for each in results]


def _result_of_doubt(doubt: Doubt) -> Plain:
    """Return a doubt in the form of an undecided obligation, which is how reports list it."""
    result = crashed_result(doubt.subject, doubt.why)
    return {**result, "definitions": list(doubt.definitions)} if doubt.definitions else result


def _is_refuted(results: Iterable[Any]) -> bool:
    return any(invariant["refuted"] for result in results for invariant in result["laws"])


def _is_undecided(results: Iterable[Any]) -> bool:
    return any(result["unknown"] for result in results)


def without_quiet_samples(results: Iterable[Any], samples: Iterable[Sample]) -> list[Any]:
    """Drop the results of the samples that have found nothing, since they prove nothing."""
    sampled = names_of(samples)
    return [it for it in results if it["step"] not in sampled or it["unknown"] or _is_refuted([it])]


def _note_crashes(results: Sequence[Any], *, is_whole: bool) -> None:
    """Raise the error of a rule that never returns, or make its results of a part undecided."""
    for result, rule in _rules_that_always_crash(results):
        if is_whole:
            raise rule
        # It may return in an obligation that was not chosen.
        result["unknown"] = f"a rule fails whenever it is called: {rule}"
        for invariant in result["laws"]:
            invariant.update(verdict="unknown", unknown=result["unknown"])


def _results_of_runs(asked: ProofSetup, defect: str | None, runs: int, jobs: int) -> list[Plain]:
    """Return the result of the first run that does harm: with large sizes, or an ordinary one."""
    complain(f"the proof is undecided: trying {LARGE_RUNS}")
    found: list[Plain] = []
    proof_run.prove_in_parallel([LARGE_RUNS], asked, defect, 1, found.append, target_prover)
    if _is_refuted(found):
        return found
    if runs:
        complain(f"trying {runs:,} random runs")
    return look_for_harm(None, runs, jobs).as_results()


def chosen_obligations(every: Sequence[str], words: Sequence[str]) -> list[str]:
    """Return the obligations about one of the named roles and one of the named events.

    If no role or no event is named, any will do. Raises CommandError if a word chooses nothing.
    """
    roles = {*words} & {role.__name__.rpartition(".")[2] for role in ROLES}
    events = {*words} - roles
    groups = [each for each in (roles, events) if each]
    names = [name for name in every if all(each & {*name.split()} for each in groups)]
    for word in words:
        if not any(word in name.split() for name in every):
            raise CommandError(
                f"no obligation is about {word}: name a role (store) or an event (Tail)"
            )
    for word in words:
        if not any(word in name.split() for name in names):
            others = " or ".join(sorted(events if word in roles else roles))
            raise CommandError(f"no obligation is about both {word} and {others}: drop one of them")
    return names


def _rules_that_always_crash(results: Sequence[Any]) -> list[tuple[Any, RuleError]]:
    """Return each result in which a rule crashes that returns in none, with the rule's error."""
    returned = {name for each in results for name in each.get("returned", ())}
    return [
        (each, RuleError(*error))
        for each in results
        for name, error in each.get("crashes", {}).items()
        if name not in returned
    ]


def _expect(names: Sequence[str]) -> None:
    """Tell the meter of these obligations. Each takes about as long as it had paths last time."""
    paths: dict[str, int] = {}
    with suppress(OSError, ValueError, LookupError, TypeError):  # a damaged record is no record
        recorded = json.loads(last_proof.PATH.read_bytes())["paths"]
        paths = {name: int(recorded[name]) for name in names if name in recorded}
    METER.expect({name: last_proof.FEW_PATHS + paths.get(name, 0) for name in names})


def prove_until_refuted(
    tasks: Sequence[str | Sample],
    asked: ProofSetup,
    defect: str | None,
    jobs: int,
    limit: float = math.inf,
) -> list[Any]:
    """Return the results of the tasks, until one is refuted or they took `limit` CPU seconds."""
    names = names_of(tasks)
    prover = partial(target_prover, samples=[task for task in tasks if isinstance(task, Sample)])
    results: dict[str, Any] = {}
    _expect(names)
    with METER.running(f"0 of {len(names)} obligations"), suppress(_EndError):

        def note_result(result: Any) -> None:  # noqa: ANN401 - JSON
            results[result["step"]] = result
            METER.advance(result["step"])
            METER.show(f"{len(results)} of {len(names)} obligations, last: {result['step']}")
            is_late = sum(each["seconds"] for each in results.values()) >= limit
            if is_late or any(invariant["refuted"] for invariant in result["laws"]):
                raise _EndError

        proof_run.prove_in_parallel(names, asked, defect, jobs, note_result, prover)
    return [results[name] for name in names if name in results]


def about(asked: ProofSetup) -> Plain:
    """Return the field `target` of the JSON report."""
    return {
        "theorem": THEOREM,
        "replicas": asked.replicas,
        "bounds": [*bounds_of(asked), *narrowings(Bounds(asked.replicas, asked.segments))],
        "assumptions": list(ASSUMPTIONS),
    }


def print_theorem(asked: ProofSetup) -> None:
    """Print the theorem, with what it covers, bounds and assumes."""
    print_wrapped(f"proved: in the target protocol, {THEOREM}.")
    sections = {"it covers": COVERED, "it bounds": bounds_of(asked), "it assumes": ASSUMPTIONS}
    print_limits(sections, LEFT_OUT)


def print_narrowings(asked: ProofSetup) -> None:
    """Print all that narrows an input, and the branches that need no path."""
    say("each input takes every value of its type, except:")
    print_lines(f"  {line}" for line in narrowings(Bounds(asked.replicas, asked.segments)))
    say("after an edit, a sample of paths has wider bounds:")
    print_lines(f"  {line}" for line in WIDER)
    say("some path has to take each branch of the roles, except:")
    print_lines(f"  {branch}. {reason}" for branch, reason in UNTAKEN.items())


def print_lines(lines: Iterable[str]) -> None:
    """Print lines that may be too long for a screen."""
    for line in lines:
        print_wrapped(line, "      " if line.startswith(" ") else "  ")


def is_an_obligation(step: str) -> bool:
    """Whether a refuted result is about one step from any state, and not about a whole run."""
    return step not in {LARGE_RUNS, EDITED_RUNS}


def print_refutation(step: str, invariant: Any) -> None:  # noqa: ANN401 - JSON
    """Print the run or the step that breaks a condition."""
    if is_an_obligation(step):
        print_counterexample(invariant)
        return
    shown = invariant["refuted"]
    print_wrapped(f"REFUTED by {shown['label']} [{invariant['clause']}]")
    if step == EDITED_RUNS and shown["before"]:
        for line in shown["before"]:  # a story, which begins with the harm
            say(line)
        return
    print_lines(f"What happened: {harm}." for harm in shown["after"])
    if step == LARGE_RUNS:
        say(
            "The run begins with an empty range."
            " It has no fault, and the newest message arrives first."
        )
        print_lines(["These are its last steps:", *(f"  {line}" for line in shown["before"])])


def print_counterexample(invariant: Any) -> None:  # noqa: ANN401 - JSON
    """Print the step that breaks a condition."""
    shown = invariant["refuted"]
    print_wrapped(f"REFUTED where {shown['label']} [{invariant['clause']}]")
    print_wrapped(
        "What happened: The proof allows the state below, and in that state this one step makes the"
        " sentence above false. The state need not be one that a run can reach."
    )
    for heading, lines in (
        ("before", shown["before"]),
        ("after", shown["changes"] + shown["after"]),
    ):
        if lines:
            say(f"{heading}:")
        for line in lines:
            print_wrapped(f"  {line}", "      ")
    say("b1 and b1' are two disks of one broker, r0/s2 is a segment, [3, 5) the offsets 3 and 4.")
    say('"In truth" is what no node sees. Of the rest, only what the step has read is shown.')
    if code := edited_code_lines([edit for edit in edited_definitions() if edit.is_rule]):
        say("The edit (- before, + after):")
        for line in code:
            say(f"  {line}")


def report_target(
    words: Sequence[str],
    asked: ProofSetup,
    defect: str | None,
    jobs: int,
    form: Format,
    wanted: TargetOptions,
) -> Conclusion:
    """Prove the target protocol, print the result, and return its verdict."""
    changed = None if defect is None else defect_name(defect)
    outcome = ProofOutcome(prove_target(words, asked, changed, jobs, wanted))
    is_by_step = any(is_an_obligation(step) for step, _ in outcome.refuted)
    reached = look_for_harm(changed, wanted.runs if is_by_step else 0, jobs)
    is_harm_shown = not is_by_step or reached.harmful is not None
    conclusion = conclude(_checklist(outcome, changed, wanted, is_harm_shown=is_harm_shown))
    if form == "json":
        more = {"target": about(asked), "reached": reached.as_json()}
        outcome.write_json(conclusion, asked, changed, LEFT_OUT, **more)
        return conclusion

    if conclusion.verdict == "PASS":
        print_theorem(asked)
    tried = [result for result in outcome.results if result["paths"]]
    if wanted.is_verbose:
        print_narrowings(asked)
        for result in tried:
            say(f"{result['step']:<32} {result['paths']:>7,} paths {result['seconds']:>7.1f} s")
        print_invariant_table(outcome)
    for step, invariant in outcome.refuted:
        print_refutation(step, invariant)
    if is_by_step and (lines := list(reached.lines())):
        say("\n".join(lines))
    if not outcome.refuted:
        print_open_points([(what, why) for what, why in outcome.unknown if what != REST])
    paths = counted(sum(result["paths"] for result in tried), "execution path")
    say(f"tried: {counted(len(tried), 'obligation')}, {paths}\n")
    conclusion.show()
    return conclusion


def _checklist(
    outcome: ProofOutcome, defect: str | None, wanted: TargetOptions, *, is_harm_shown: bool
) -> Checklist:
    """Return the proof's checklist. `is_harm_shown` says if a whole run confirms a refutation."""
    items = obligation_items(outcome)
    limits, next_step = "", ""
    if outcome.refuted:
        limits = "The proof stops at its first counterexample, so other steps may fail too."
        if not is_harm_shown:
            next_step = (
                "Look for a harmful run with `malachi-model check -x --protocol target --deep`."
                " If the change is safe, follow extensions/target/docs/prove-a-change.md."
            )
    elif part := _part_that_holds(outcome, items):
        items = [part, *(item for item in items if item.name != REST)]
        next_step = "`malachi-model prove --protocol target` proves all of them."
    elif outcome.unknown:
        next_step = IF_UNDECIDED
    else:
        limits = _limits_of_the_theorem(wanted)
    return Checklist(
        protocol=with_defect(protocol_title("target"), defect),
        claim="it is proved that acknowledged records are kept",
        items=[*items, *edits_of_other_protocols(is_target=True)],
        limits=limits,
        next_step=next_step,
    )


def _part_that_holds(outcome: ProofOutcome, items: Sequence[Item]) -> Untested | None:
    """Return the item of the theorem, if only some obligations were chosen and all of them hold."""
    open_points = dict(outcome.unknown)
    if open_points.keys() - {UNREACHED} != {REST}:
        return None
    held = sum(isinstance(item, Passed) for item in items)
    chosen = "the chosen obligation holds" if held == 1 else f"the {held} chosen obligations hold"
    reason = f"{open_points[REST]}, although {chosen}"
    return Untested(REST, reason, kind="partial proof")


def _limits_of_the_theorem(wanted: TargetOptions) -> str:
    """Return sentences on what a successful proof has taken for granted."""
    sentences = ["The theorem rests on the bounds and assumptions above."]
    if wanted.is_edited:
        sentences.append("The recorded proof stands for the obligations that no edit touches.")
    if wanted.is_uniform:
        sentences.append("You have vouched for the edited code on larger inputs.")
    return " ".join(sentences)
