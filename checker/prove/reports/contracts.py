"""Runs and reports the proof of contracts, for `prove` and after an edit in `check`."""

import math
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

from malachi_model.checker.prove.contracts import guards
from malachi_model.checker.prove.contracts.claims import INVARIANTS_OF, NOT_RUN, READING, Claims
from malachi_model.checker.prove.contracts.large_runs import ON_LARGE, scenes
from malachi_model.checker.prove.contracts.obligations import obligations
from malachi_model.checker.prove.contracts.record import PROVER_FILES, Record
from malachi_model.checker.prove.contracts.worker import contract_prover
from malachi_model.checker.prove.engine.proxies import PREMISES
from malachi_model.checker.prove.proof_run import ProofSetup, crashed_result, prove_in_parallel
from malachi_model.checker.prove.reports.checklists import THEOREMS, obligation_items, with_defect
from malachi_model.checker.prove.reports.durability import print_wrapped
from malachi_model.checker.prove.reports.inductive import print_invariant_table, print_open_points
from malachi_model.checker.prove.reports.outcome import ProofOutcome
from malachi_model.checker.report.lookup.spec_lookup import properties
from malachi_model.checker.report.malachi.runs.protocol_titles import protocol_with, release_title
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.output import Format, complain, say
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.verdicts import (
    MOST_NAMED,
    Checklist,
    Conclusion,
    Passed,
    Untested,
    conclude,
    joined_title,
)
from malachi_model.checker.support.wording import counted, listed
from malachi_model.checker.versions.snapshots import Snapshot
from malachi_model.checker.versions.watched_edits import edits_of_other_protocols
from malachi_model.reference.releases import NEWEST
from malachi_model.spec.premises import in_words

THEOREM = (
    "Between a page's two cursors, read_consume and stream_history deliver each record of the"
    " range's keys that the view lists, once and in order. read_consume reports each missing offset"
    " in exactly one skip, where the source's end is known."
)
ASSUMPTIONS = (
    (
        "the code treats larger inputs like these: one topic, vnode and range (a produce also two);"
        " two segments in a view (one if the call sends a command), three in the control plane;"
        " one roll or command in a list (a heal also two); four replicas in a failover"
    ),
    "a mark or a closed segment does not change how a produce treats its journal, roll and ids",
    "a refresh reads every vnode, and no command was sent since its read began",
    "no offset or length in an argument or a reply is negative, and placement succeeds",
    "one refusal stands for all that a call does not name, and no view comes without a reply",
    *PREMISES,
)
OF_PAGES = (
    "a reader's view lists segments in order and with replicas, and an ancestor's are sealed",
    (
        "a replica may fail or lack records, but returns no wrong one; a history ends where its"
        " frontend knows that the range does"
    ),
    "exact turns of the paging loop add up to an exact page: that step is on paper",
)
CONDITION = "a reader's counters have reached the sealed ends, and no replica says `eof` too early"


class _EndError(Exception):
    """No further obligation is to be proved."""


@dataclass(slots=True)
class ContractProof:
    """One run of the proof of a protocol's contracts."""

    claims: Claims
    asked: ProofSetup
    defect: str | None = None
    results: list[Any] = field(default_factory=list)
    large_runs: list[Any] = field(default_factory=list)
    """The results on larger inputs. They can refute, but prove nothing."""
    is_doubted: bool = False
    """Whether the obligations hold, but an edit may treat larger inputs differently."""
    has_unrun_code: bool = False
    """Whether they hold, but have not run some edited code. `--assume-uniform` is no excuse."""
    has_new_limit: bool = False
    """Whether an edit has a constant which `--assume-uniform` does not excuse."""

    @property
    def command(self) -> str:
        """The command that runs it."""
        options = {"today": " --protocol today", "repaired": " --repaired --contracts"}
        return f"malachi-model prove{options.get(self.claims.protocol, '')}"

    def run(
        self,
        record: Record,
        names: Sequence[str],
        jobs: int,
        limit: float = math.inf,
        *,
        notes_calls: bool = True,
    ) -> None:
        """Prove some obligations, until one is refuted or they have taken `limit` CPU seconds.

        After an edit of the rules, the runs on larger inputs follow.
        """
        steps = [*names]
        if record.edited_rules:
            steps += (name + ON_LARGE for name in scenes(self.claims.premises))

        def note_result(result: Any) -> None:  # noqa: ANN401 - JSON
            (self.results if result["step"] in names else self.large_runs).append(result)
            METER.show(f"{len(self.results)} of {len(names)} obligations, last: {result['step']}")
            seconds = sum(each["seconds"] for each in self.results)
            is_late = seconds >= limit and len(self.results) < len(names)
            if is_late or any(verdict["refuted"] for verdict in result["laws"]):
                raise _EndError

        prover = partial(contract_prover, self.claims.protocol, notes_calls=notes_calls)
        with METER.running(f"0 of {len(names)} obligations"), suppress(_EndError):
            prove_in_parallel(steps, self.asked, self.defect, jobs, note_result, prover)
        self.results.sort(key=lambda result: names.index(result["step"]))

    def outcome_so_far(self, wanted: Sequence[str]) -> ProofOutcome:
        """Sum up the results."""
        shown = [
            {key: value for key, value in result.items() if key not in {"taken", "constants"}}
            for result in self.results
        ]
        shown += (result for result in self.large_runs if result["laws"] or result["unknown"])
        return ProofOutcome(shown, wanted)

    def outcome(self, record: Record, wanted: Sequence[str], *, is_uniform: bool) -> ProofOutcome:
        """Sum up the results, with an undecided one for each edit that they do not cover."""
        outcome = self.outcome_so_far(wanted)
        if outcome.refuted or outcome.unknown:
            return outcome
        doubts = [*guards.doubts(record, self.results)]
        unrun = [*guards.unrun_code(record, self.results, is_doubted=bool(doubts))]
        limits = [*guards.new_limits(record, self.results)] if doubts else []
        self.is_doubted = bool(doubts)
        self.has_unrun_code = bool(unrun)
        self.has_new_limit = bool(limits)
        open_points = [*unrun, *(limits if is_uniform else doubts)]
        return ProofOutcome(
            [*map(dict, outcome.results), *(crashed_result(*it) for it in open_points)]
        )


@dataclass(frozen=True, slots=True)
class ContractOptions:
    """The options of `prove` that choose what to prove, and what to do with the result."""

    names: Sequence[str]
    """Properties and invariants. Without any, all are proved."""
    is_edited: bool
    records: bool
    is_uniform: bool
    is_verbose: bool
    is_variant: bool
    """Whether a defect or a missing repair makes the rules differ from the recorded ones."""


def _invariants_named(claims: Claims, name: str) -> list[str]:
    """Return the invariants behind a name. Raises CommandError if it is not claimed."""
    if name in claims.properties:
        return claims.invariants_of(name)
    if name in claims.invariants:
        return [name]
    why = _left_out(claims).get(name) or claims.lacks.get(
        name, "the proof of contracts does not cover it"
    )
    raise CommandError(
        f"{name} is not proved ({claims.protocol}): {why}. Leave it out to see what is proved"
    )


def _left_out(claims: Claims) -> dict[str, str]:
    """Return the properties that have proved invariants but are not proved, with the reasons."""
    left_out = {name: claims.lacks[name] for name in INVARIANTS_OF if name in claims.lacks}
    if claims.reading_bugs:
        causes = "design flaws" if claims.protocol == "documented" else "known bugs"
        left_out[READING] = f"the {causes} {listed(claims.reading_bugs)} refute the theorem"
    return left_out


def report_contracts(
    proof: ContractProof, chosen: ContractOptions, jobs: int, form: Format
) -> Conclusion:
    """Prove a protocol's contracts, print the result, and return the verdict."""
    claims = proof.claims
    if (chosen.records or chosen.is_edited) and (chosen.names or chosen.is_variant):
        raise CommandError(
            "--edited and --record are for all contracts of an unchanged protocol: drop the names,"
            " --defect, --repairs and --without"
        )
    wanted = {each for name in chosen.names for each in _invariants_named(claims, name)}
    wanted = wanted or {*claims.invariants}
    snapshot = Snapshot(["reference/**/*.py", "spec/laws/*.py", *PROVER_FILES])
    record = Record(claims)
    every = list(obligations(claims.premises))
    names = _to_prove(record, every, wanted, chosen)
    complain(f"{counted(len(names), 'obligation')} to prove")
    proof.run(record, names, jobs, notes_calls=chosen.records or bool(record.edited))
    if saved := snapshot.changed_file():
        why = f"{saved} changed during the proof: run it again"
        proof.results.append(crashed_result("the source", why))

    kept = [name for name in every if name not in names] if chosen.is_edited else []
    due = sorted(wanted.difference(*map(record.proved_in, kept)))
    outcome = proof.outcome(record, due, is_uniform=chosen.is_uniform)
    assumed = record.edited_rules if proof.is_doubted and chosen.is_uniform else set()
    uniform = sorted({*record.assumed, *assumed})
    assumptions = _assumptions(claims, uniform)
    checklist = _checklist(proof, outcome, chosen, len(wanted), len(kept))
    conclusion = conclude(_with_assumptions(checklist, record, uniform))
    if conclusion.verdict == "PASS" and chosen.records:
        record.write(
            every, proof.results, guards.bounded_uses(record), assumed if record.known else ()
        )
    if form == "json":
        about = {
            "protocol": claims.protocol,
            "properties": _properties(claims, chosen) if conclusion.verdict == "PASS" else [],
            "conditional": claims.conditional,
            "assumptions": assumptions,
        }
        asked = replace(proof.asked, segments=2)
        outcome.write_json(conclusion, asked, proof.defect, _left_out(claims), contracts=about)
        return conclusion
    if conclusion.verdict == "PASS":
        _print_proved(claims, chosen, assumptions)
    else:
        _print_failures(claims, outcome)
    if chosen.is_verbose and conclusion.verdict == "PASS":
        print_invariant_table(outcome)
    say("")
    conclusion.show()
    return conclusion


def _to_prove(
    record: Record, every: list[str], wanted: set[str], chosen: ContractOptions
) -> list[str]:
    """Return the obligations to prove. Those that run an edit, and cheap ones, come first."""
    stale = record.stale(every)
    names = every
    if chosen.is_edited:
        names = stale
    elif chosen.names and not chosen.is_variant:
        names = [it for it in every if it in stale or not wanted.isdisjoint(record.proved_in(it))]
    edited = record.running_edits()
    paths = {name: result["paths"] for name, result in record.obligations.items()}
    return sorted(names, key=lambda name: (name not in edited, paths.get(name, 0)))


def _properties(claims: Claims, chosen: ContractOptions) -> list[str]:
    return [name for name in claims.properties if name in chosen.names or not chosen.names]


def _assumptions(claims: Claims, assumed: Sequence[str]) -> list[str]:
    of_pages = () if claims.premises is None else OF_PAGES
    condition = f"only for the {len(claims.conditional)} invariants of pages: {CONDITION}"
    found = [
        *ASSUMPTIONS,
        *claims.assumptions,
        *of_pages,
        *([condition] if claims.conditional else []),
    ]
    if assumed:
        found.append(f"by --assume-uniform, the edits of {listed(assumed)} treat all sizes alike")
    return found


def _checklist(
    proof: ContractProof, outcome: ProofOutcome, chosen: ContractOptions, invariants: int, kept: int
) -> Checklist:
    claims = proof.claims
    is_today = claims.protocol == "today"
    title = release_title(NEWEST) if is_today else protocol_with(proof.asked.repairs or ())
    count = sum(name != READING for name in claims.properties)
    subject = f"{count} properties"
    if chosen.names:
        subject = listed(chosen.names)
    elif READING in claims.properties:
        subject += " and the theorem on reading"
    if any(name in claims.conditional for name in chosen.names):
        subject += ", under premises that Malachi does not keep"
    recorded = [Passed("what no edit touches", kept, "recorded obligation")] if kept else []
    runs = sum(result["paths"] for result in proof.large_runs)
    tested = [Passed("larger inputs", runs, "random run")] if runs else []
    return Checklist(
        protocol=joined_title(lambda it: f"{with_defect(it[0], proof.defect)}, mode raft", title),
        claim=f"Z3 has proved {subject}",
        items=[
            *obligation_items(outcome),
            *recorded,
            *tested,
            *edits_of_other_protocols(is_target=False),
        ],
        limits=f"The proof covers {counted(invariants, 'invariant')} of single steps, for all"
        " integers but short lists, under the assumptions that a pass lists. It does not show"
        " that records are kept.",
        next_step=_next_step(proof, outcome, chosen),
    )


def _with_assumptions(checklist: Checklist, record: Record, uniform: Sequence[str]) -> Checklist:
    """Let a verdict name what maintainers have vouched for, now or for the recorded proof."""
    claim = checklist.claim
    if uniform:
        edits = listed(uniform) if len(uniform) <= MOST_NAMED else f"{len(uniform)} definitions"
        claim += f", assuming that the edits of {edits} treat all sizes alike (--assume-uniform)"
    not_run = (
        Untested(name, f"the proof does not run all of it: {why}", is_optional=True)
        for name, why in NOT_RUN.items()
        if name in record.definitions
    )
    return replace(checklist, claim=claim, items=[*checklist.items, *not_run])


def _next_step(proof: ContractProof, outcome: ProofOutcome, chosen: ContractOptions) -> str:
    if outcome.refuted and proof.defect:
        return f"To see a run with this defect: malachi-model explain {proof.defect}"
    if outcome.refuted and chosen.is_variant:
        return "To see what each repair is for: malachi-model spec repairs"
    if outcome.refuted:
        return "These inputs may be unreachable. To look for a run: malachi-model check"
    if proof.has_unrun_code or proof.has_new_limit or (proof.is_doubted and not chosen.is_uniform):
        return _advice_on_edit(proof)
    if outcome.unknown:
        return "Run the command again. If the time was used up, raise --timeout."
    return THEOREMS


def _advice_on_edit(proof: ContractProof) -> str:
    """Return how a maintainer can accept an edit that the obligations do not cover."""
    claims_file = "checker/prove/contracts/claims.toml"
    record = f"{proof.command} --edited --record"
    if proof.has_unrun_code:
        return (
            "If no contract depends on the code that never ran, add its function to not_run in"
            f" {claims_file}, and then run: {record}"
        )
    advice = "If the edit treats all inputs like those of the proof, say so"
    if proof.has_new_limit:
        advice = (
            "If the new constant is harmless for lists of any length, add it to"
            f" harmless_constants in {claims_file}, and then run"
        )
    return f"{advice}: {record} --assume-uniform"


def _print_proved(claims: Claims, chosen: ContractOptions, assumptions: list[str]) -> None:
    sentences = {**properties(), READING: THEOREM}
    proved = [
        f"{it}: {sentences.get(it) or in_words(it)}" for it in chosen.names or claims.properties
    ]
    sections = {"proved, for any frontend, any reply and all offsets, sizes and times": proved}
    if not chosen.names:
        sections["not proved"] = [
            *(f"{name}: {why}" for name, why in _left_out(claims).items()),
            "all other properties: `malachi-model spec --properties` has their verdicts",
        ]
    for heading, lines in (sections | {"it assumes": assumptions}).items():
        say(f"{heading}:")
        for line in lines:
            print_wrapped(f"  {line}", "    ")


def refutation_in_words(claims: Claims, step: str, verdict: Any) -> str:  # noqa: ANN401 - JSON
    """Say which invariant an obligation violates, and which properties rest on it."""
    names = [name for name in claims.properties if verdict["law"] in INVARIANTS_OF[name]]
    return f"{step} violates {verdict['law']} [{', '.join([verdict['clause'], *names])}]"


def _print_failures(claims: Claims, outcome: ProofOutcome) -> None:
    for step, verdict in outcome.refuted:
        say(f"REFUTED: {refutation_in_words(claims, step, verdict)}")
    for _, verdict in outcome.refuted[:1]:
        for heading in ("before", "after"):
            say(f"{heading}:")
            for line in verdict["refuted"][heading]:
                print_wrapped(f"  {line}", "    ")
    print_open_points(outcome.unknown)
