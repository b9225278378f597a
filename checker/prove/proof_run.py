"""Proves obligations in several processes, and caches the results.

If a process ends before it answers, the obligation's result is `unknown`. All processes hash
strings with the same seed. A rule that stops early in a `Map` follows the order of its keys'
hashes, so with a random seed the number of paths would vary.

The process that decides an obligation also caches the result. The cache key is a hash of the code
that this process has loaded: see `search.verdict_cache`.
"""

import json
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

from malachi_model.checker.model.malachi.calls.rules import REFERENCE, Rules
from malachi_model.checker.model.malachi.defects.defects import DEFECTS_BY_NAME
from malachi_model.checker.model.malachi.mechanisms.formatting import format_one_range
from malachi_model.checker.model.malachi.mechanisms.variables import Copies
from malachi_model.checker.prove.documented.obligations import obligations
from malachi_model.checker.prove.documented.proving import (
    Attempt,
    Obligation,
    ObligationResult,
    StepCounterexample,
    prove_obligation,
    replay_refuted,
    violated_invariants,
)
from malachi_model.checker.prove.documented.refuting import rules_of
from malachi_model.checker.prove.engine.edited_branches import (
    EXERCISED,
    edited_probes,
    probing_edits,
)
from malachi_model.checker.prove.engine.implication import (
    condition_json,
    obligation_json,
)
from malachi_model.checker.prove.engine.paths import ReplayedDraw, using_draw
from malachi_model.checker.prove.engine.solving import Hearer, QueryWriter
from malachi_model.checker.prove.engine.stand_ins import AnyRun, symbolic_lengths
from malachi_model.checker.prove.repaired.proof import REPLICAS, prove_step, rules_with
from malachi_model.checker.search.fingerprints import UnknownValueError
from malachi_model.checker.search.model import Parts
from malachi_model.checker.search.verdict_cache import VerdictCache
from malachi_model.checker.support.differences import differences
from malachi_model.checker.support.differences import shown as words
from malachi_model.checker.support.errors import RuleError
from malachi_model.checker.support.output import complain
from malachi_model.checker.support.pool import (
    HASH_SEED,
    NewPython,
    Pool,
    Serve,
    WorkerError,
)
from malachi_model.checker.support.supervision import supervise_rules
from malachi_model.spec.vocabulary import Record

_CACHE_IGNORES = ("Path",)  # the folder for scripts, which are only written

Plain = dict[str, object]
"""A dict that can be written as JSON."""


@dataclass(frozen=True, slots=True)
class ProofSetup:
    """The settings of a proof: its invariants, its segment bound and its time limit."""

    segments: int = 3
    timeout: float = 300.0
    """The limit in seconds, both on CPU time per obligation and on wall time per query."""
    without: frozenset[str] = frozenset()
    """The invariants to leave out: the proof neither assumes nor proves them."""
    scripts: str | None = None
    """The folder to which solver queries are written; None to write none."""
    repairs: tuple[str, ...] | None = None
    """For the durability proof (mode `raft`), the repairs that are on; None for other proofs."""
    replicas: int = REPLICAS
    """For the durability proof, how many replicas each segment has."""

    def rules(self, defect: str | None) -> Rules:
        """Return the reference's rules, with this setup's repairs and with `defect`, if any."""
        if self.repairs is None:
            return rules_of(defect)
        return rules_with(self.repairs, {} if defect is None else DEFECTS_BY_NAME[defect].changes)

    def hearer(self, obligation: str) -> Hearer | None:
        """Return what writes each query of an obligation to a file, if `scripts` asks for that."""
        if self.scripts is None:
            return None
        return QueryWriter(Path(self.scripts), obligation).write_query


def run_obligation(name: str, asked: ProofSetup, rules: Rules = REFERENCE) -> Plain:
    """Try to prove one obligation, and return its result as a dict."""
    hear = asked.hearer(name)
    if asked.repairs is not None:
        return prove_step(name, rules, asked.segments, asked.timeout, hear, replicas=asked.replicas)
    stage = obligations(rules, asked.segments, asked.without)[name]
    worked = prove_obligation(name, stage, lambda it: it not in asked.without, asked.timeout, hear)
    attempts = worked.invariants.values()
    judging = sum(attempt.seconds for attempt in attempts)
    return {
        **obligation_json(name, worked.shapes, worked.paths, worked.seconds, judging),
        "unknown": worked.unknown,
        "laws": [_invariant_json(stage, worked, attempt) for attempt in attempts],
    }


def _invariant_json(stage: Obligation, worked: ObligationResult, judged: Attempt) -> Plain:
    """Return one invariant's result as JSON. It is never "proved" in an undecided obligation."""
    unknown = judged.unknown or worked.unknown
    name = judged.invariant
    refuted = judged.refuted and counterexample_json(stage, judged.refuted, name)
    return condition_json(name, judged.rule_id, judged.paths, judged.seconds, unknown, refuted)


def counterexample_json(stage: Obligation, refuted: StepCounterexample, invariant: str) -> Plain:
    """Replay the step that refutes `invariant`, and describe it and its states as JSON."""
    taken = replay_refuted(stage, refuted, invariant)
    with symbolic_lengths(), using_draw(ReplayedDraw(refuted.values, refuted.picks)):
        before, after = brief_state(taken.before), brief_state(taken.after)
        excluded_by = violated_invariants(taken.before)
    changes = [
        f"{each.path.strip('[]')}: {words(each.before)} -> {words(each.after)}"
        for each in differences(before, after)
    ]
    return {
        "label": taken.label,
        "before": state_lines(before),
        "changes": changes,
        "after": state_lines(after),
        "excluded_by": list(excluded_by),
        "picks": dict(refuted.picks),
        "values": dict(refuted.values),
    }


def brief_state(variables: Parts) -> dict[str, object]:
    """Return a short form of a proof state for display, by variable name."""
    known = {name: _brief_copies(value) for name, value in variables.items() if name != "faults"}
    return dict(format_one_range(known))


def state_lines(state: Mapping[str, object]) -> list[str]:
    """Return one line of text for each variable of a state."""
    return [f"{name}: {words(said)}" for name, said in state.items()]


def _brief_copies(value: Hashable) -> Hashable:
    """Return a segment's copies with their symbolic records replaced by short descriptions."""
    if not isinstance(value, Copies):
        return value
    logs = (value.primary, value.majority)
    return Copies(*(replace(log, records=_brief_records(log.records)) for log in logs))


def _brief_records(records: tuple[Record, ...]) -> tuple[Record, ...]:
    """Replace symbolic records, for display, by at most one that says how many there are."""
    count = sum(each.count for each in records if isinstance(each, AnyRun))
    said = f"{count} record{'' if count == 1 else 's'}".encode()
    return (Record(key=None, value=said),) if count else ()


Prover = Callable[[ProofSetup, str | None], Callable[[str], Plain]]
"""Takes the settings and a seeded defect, and returns what proves an obligation by its name."""


def cached_prover(asked: ProofSetup, defect: str | None) -> Callable[[str], Plain]:
    """Be the `Prover` of Malachi's protocol. `UNCACHED` in a result says why it is not kept."""
    proofs = Proofs(asked, asked.rules(defect))

    def prove(name: str) -> Plain:
        result, reason = proofs.prove_and_cache(name)
        return result | ({UNCACHED: reason} if reason else {})

    return prove


def prove_in_parallel(
    names: Iterable[str],
    asked: ProofSetup,
    defect: str | None,
    jobs: int,
    done: Callable[[Plain], None],
    prover: Prover = cached_prover,
) -> None:
    """Prove the named obligations in `jobs` processes, and pass each result to `done`.

    Raises RuleError if a rule misbehaves.
    """
    main = partial(_serve_proofs, prover, asked, defect)
    with Pool(partial(NewPython, main, hash_seed=HASH_SEED), jobs) as pool:
        for result in _results(pool, list(names)):
            done(result)


def _results(pool: Pool, names: list[str]) -> Iterator[Plain]:
    """Yield one result for each obligation, whatever becomes of the processes."""
    left = dict(enumerate(names))
    try:
        for index, answer in pool.map(names):
            name = left.pop(index)
            if isinstance(answer, RuleError):
                raise RuleError(*rule_error_json(answer, name))
            if isinstance(answer, MemoryError):
                raise answer
            if isinstance(answer, WorkerError):
                # One that was killed has left no traceback.
                for traceback in getattr(answer, "__notes__", ()):
                    complain(f"the proof of `{name}` has crashed", traceback.splitlines())
                yield crashed_result(name)
            else:
                yield json.loads(answer)
    except OSError as error:
        for name in left.values():
            yield crashed_result(name, f"no process could be started for it: {error}")


def _serve_proofs(prover: Prover, asked: ProofSetup, defect: str | None, serve: Serve) -> None:
    """Be a worker that answers the name of an obligation with its result, as JSON."""
    supervise_rules()
    prove = prover(asked, defect)
    serve(lambda name: json.dumps(prove(name)))


def crashed_result(name: str, why: str = "the process that worked on it ended") -> Plain:
    """Return the `unknown` result for an obligation whose process failed to start or answer."""
    return {**obligation_json(name, 0, 0, 0.0, 0.0), "unknown": why, "laws": []}


UNCACHED = "uncached"


def rule_error_json(rule: RuleError, step: str) -> list[Any]:
    """Return the arguments of a RuleError that also names the step of the proof."""
    said = f"{rule.args[0]}, in the proof of the step `{step}`"
    return [said, rule.path, rule.line, rule.function]


class Proofs:
    """The cache of obligation results for given proof settings and rules."""

    def __init__(self, asked: ProofSetup, rules: Rules) -> None:
        self._asked, self._rules = asked, rules
        self._verdicts: VerdictCache | None = None
        self._reason: str | None = None
        try:
            about = asked.segments, asked.without, asked.repairs, asked.replicas
            edits = repr(edited_probes())
            root = (run_obligation, rules, *about, edits)
            self._verdicts = VerdictCache(root, runner=__name__, hash_seed=HASH_SEED)
        except UnknownValueError as error:
            self._reason = str(error)

    def cached_result(self, name: str) -> Plain | None:
        """Return an obligation's stored result; None if it is missing, stale or caching is off."""
        return None if self._verdicts is None else self._verdicts.read(self._verdicts.key(name))

    def _run(self, name: str) -> Plain:
        # Also report which edited branches the paths have taken, since nothing is proved of the
        # others.
        with probing_edits() as taken:
            result = run_obligation(name, self._asked, self._rules)
        return {**result, EXERCISED: sorted(taken)} if taken else result

    def prove_and_cache(self, name: str) -> tuple[Plain, str | None]:
        """Try to prove an obligation, and cache the result if every invariant was decided.

        Returns the result, and the reason why the cache could not be used or None.
        """
        if self._verdicts is None:
            return self._run(name), self._reason
        self._verdicts.clear_memos()
        result = self._run(name)
        invariants: Any = result["laws"]
        if result["unknown"] is not None or any(
            invariant["verdict"] == "unknown" for invariant in invariants
        ):
            return result, self._verdicts.why_uncacheable()
        return result, self._verdicts.write(self._verdicts.key(name), result)
