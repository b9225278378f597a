"""Proves obligations in several processes, and caches the results.

Each process takes the next obligation as soon as it is free: it reads names, one per line, and
writes results as JSON. If a process ends before it answers, the obligation's result is `unknown`,
and a new process replaces it.

The process that decides an obligation also caches the result. The cache key is a hash of the code
that this process has loaded: see `search.verdict_cache`.
"""

import json
import os
import signal
import subprocess
import sys
from collections import deque
from collections.abc import Callable, Hashable, Iterable, Mapping
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from queue import SimpleQueue
from threading import Thread
from typing import Any

import malachi_model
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
from malachi_model.checker.prove.documented.readers import LazyText
from malachi_model.checker.prove.documented.refuting import rules_of
from malachi_model.checker.prove.engine.edited_branches import (
    EXERCISED,
    edited_probes,
    probing_edits,
)
from malachi_model.checker.prove.engine.implication import condition_json
from malachi_model.checker.prove.engine.paths import ReplayedDraw, using_draw
from malachi_model.checker.prove.engine.solving import QueryWriter
from malachi_model.checker.prove.engine.stand_ins import AnyRun, symbolic_lengths
from malachi_model.checker.prove.repaired.proof import REPLICAS, prove_step, rules_with
from malachi_model.checker.search.fingerprints import UnknownValueError
from malachi_model.checker.search.model import Parts
from malachi_model.checker.search.verdict_cache import VerdictCache
from malachi_model.checker.support.differences import differences
from malachi_model.checker.support.differences import shown as words
from malachi_model.checker.support.errors import RuleError
from malachi_model.checker.support.rule_errors import as_rule_error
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
    """The limit in seconds, both on CPU time per obligation and on each solver query."""
    invariants: frozenset[str] | None = None
    """The names of the invariants to prove; None for all."""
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

    def is_wanted(self, invariant: str) -> bool:
        """Return whether the named invariant is to be proved."""
        return invariant not in self.without and (
            self.invariants is None or invariant in self.invariants
        )

    def as_plain(self) -> Plain:
        """Return the settings as a dict that can be written as JSON."""
        invariants = None if self.invariants is None else sorted(self.invariants)
        return {**asdict(self), "invariants": invariants, "without": sorted(self.without)}


def parse_proof_setup(given: Mapping[str, Any]) -> ProofSetup:
    """Restore proof settings from the dict that `ProofSetup.as_plain` returns."""
    invariants = None if given["invariants"] is None else frozenset(given["invariants"])
    repairs = None if given["repairs"] is None else tuple(given["repairs"])
    sets: dict[str, Any] = {"invariants": invariants, "without": frozenset(given["without"])}
    return ProofSetup(**{**given, **sets, "repairs": repairs})


def run_obligation(name: str, asked: ProofSetup, rules: Rules = REFERENCE) -> Plain:
    """Try to prove one obligation, and return its result as a dict."""
    hear = None if asked.scripts is None else QueryWriter(Path(asked.scripts), name).write_query
    if asked.repairs is not None:
        return prove_step(name, rules, asked.segments, asked.timeout, hear, replicas=asked.replicas)
    stage = obligations(rules, asked.segments, asked.without)[name]
    return result_json(stage, prove_obligation(name, stage, asked.is_wanted, asked.timeout, hear))


def result_json(stage: Obligation, worked: ObligationResult) -> Plain:
    """Return an obligation's result as JSON, replaying each counterexample to describe it."""
    # "shapes" counts the combinations of discrete choices, "drawing" is the time spent outside the
    # invariants, and "laws" has the result of each invariant.
    return {
        "step": worked.name,
        "shapes": worked.shapes,
        "paths": worked.paths,
        "seconds": round(worked.seconds, 3),
        "drawing": round(worked.setup_seconds, 3),
        "unknown": worked.unknown,
        "laws": [_invariant_json(stage, worked, judged) for judged in worked.invariants.values()],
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
    # A proof about reading brings its own texts (`LazyText`). Any other state is formatted here.
    told: dict[str, object] = {
        name: value.words() for name, value in variables.items() if isinstance(value, LazyText)
    }
    known = {name: _brief_copies(value) for name, value in variables.items() if name != "faults"}
    return told or dict(format_one_range(known))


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


PAUSE = 0.1
"""The interval in seconds at which a process is polled for its exit."""
ROOT = str(Path(malachi_model.__file__).parent.parent)
"""The folder from which this process imported `malachi_model`."""
Done = Callable[[Plain], None]
"""A callback that receives each result as it arrives."""


def prove_in_parallel(
    names: Iterable[str],
    asked: ProofSetup,
    defect: str | None,
    jobs: int,
    done: Done,
    module: str = __name__,
    details: Mapping[str, Plain] | None = None,
) -> None:
    """Prove the named obligations in `jobs` processes, and pass each result to `done`.

    Each process runs the `main` of `module`. If a name alone does not say what to do, `details`
    has the rest under that name. Raises RuleError if a rule misbehaves.
    """
    waiting = deque(names)
    results: SimpleQueue[Plain] = SimpleQueue()
    left = len(waiting)
    workers = [
        ProverThread(waiting, asked, defect, results, module, details)
        for _ in range(min(jobs, left))
    ]
    try:
        for worker in workers:
            worker.start()
        while left:
            result: Any = results.get()
            if BROKEN_RULE in result:
                raise RuleError(*result[BROKEN_RULE])
            done(result)
            left -= 1
    finally:
        waiting.clear()
        for worker in workers:
            while worker.is_alive():
                worker.kill()
                worker.join(PAUSE)


class ProverThread(Thread):
    """A thread that feeds obligations to one prover process."""

    def __init__(
        self,
        waiting: deque[str],
        asked: ProofSetup,
        defect: str | None,
        results: "SimpleQueue[Plain]",
        module: str = __name__,
        details: Mapping[str, Plain] | None = None,
    ) -> None:
        super().__init__(daemon=True)
        self.waiting = waiting
        self.asked = asked
        self.defect = defect
        self.results = results
        self.module = module
        self.details = dict(details or {})
        self.process: subprocess.Popen[str] | None = None

    def run(self) -> None:
        """Have the prover process decide the waiting obligations, and queue their results."""
        while self.waiting:
            try:
                name = self.waiting.popleft()
            except IndexError:
                break
            self.results.put(self.prove_one(name))
        self.kill()
        self._close_process()

    def kill(self) -> None:
        """Kill the prover process, if any. This thread's `run` closes its pipes afterwards."""
        process = self.process
        if process is not None:
            process.kill()

    def _close_process(self) -> None:
        """Kill the prover process, if any, wait for it to end, and forget it."""
        process, self.process = self.process, None
        if process is not None:
            process.kill()
            process.communicate()

    def prove_one(self, name: str) -> Plain:
        """Have the process prove one obligation; the result is `unknown` if the process fails."""
        try:
            process = self.ensure_process()
        except OSError as error:
            return crashed_result(name, f"no process could be started for it: {error}")
        try:
            assert process.stdin is not None, "the process is started with a pipe to it"
            assert process.stdout is not None, "and with one from it"
            process.stdin.write(name + "\n")
            process.stdin.flush()
            line = process.stdout.readline()
            answer: Plain = json.loads(line)
        except (OSError, ValueError):
            # It was killed, or it ran out of memory.
            self._close_process()
            return crashed_result(name)
        return answer

    def ensure_process(self) -> "subprocess.Popen[str]":
        """Return this worker's process, and start it if necessary."""
        if self.process is None:
            self.process = subprocess.Popen(  # noqa: S603 - this very program
                self.command(),
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                text=True,
                env=os.environ | {"PYTHONPATH": prover_pythonpath(), "PYTHONHASHSEED": HASH_SEED},
                # A terminal's Ctrl-C is for us alone: it reaches no process of another group.
                process_group=0,
            )
        return self.process

    def command(self) -> list[str]:
        """Return the command that starts a prover process; its last argument holds the settings."""
        given = json.dumps(
            {"asked": self.asked.as_plain(), "defect": self.defect, "details": self.details}
        )
        # Not what stands in the current folder: -P keeps it off the path.
        return [sys.executable, "-P", "-c", f"from {self.module} import main; main()", given]


def prover_pythonpath() -> str:
    """Return a prover process's PYTHONPATH: this package's root, then the inherited path."""
    return os.pathsep.join(filter(None, (ROOT, os.environ.get("PYTHONPATH"))))


def crashed_result(name: str, why: str = "the process that worked on it ended") -> Plain:
    """Return the `unknown` result for an obligation whose process failed to start or answer."""
    nothing: Plain = {"step": name, "shapes": 0, "paths": 0, "seconds": 0.0, "drawing": 0.0}
    return {**nothing, "unknown": why, "laws": []}


def main() -> None:
    """Prove each obligation named on standard input, and write its result as JSON.

    If a result was not cached, its `UNCACHED` field says why.
    """
    # An interrupt is for whoever started this, also where somebody sends it to this process.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    supervise_rules()
    answers, sys.stdout = sys.stdout, sys.stderr  # a rule may print
    given = json.loads(sys.argv[1])
    asked = parse_proof_setup(given["asked"])
    proofs = Proofs(asked, asked.rules(given["defect"]))
    for name in map(str.strip, sys.stdin):
        try:
            result, reason = proofs.prove_and_cache(name)
        except BaseException as error:
            if (rule := as_rule_error(error)) is None:
                raise
            result, reason = {BROKEN_RULE: rule_error_json(rule, name)}, None
        answers.write(json.dumps(result | ({UNCACHED: reason} if reason else {})) + "\n")
        answers.flush()


HASH_SEED = "0"
"""Every prover process hashes strings with this seed. A rule that stops early in a `Map` follows
the order of its keys' hashes, so with a random seed the number of paths would vary."""
UNCACHED = "uncached"
BROKEN_RULE = "broken rule"
"""The only field of a result if a rule has misbehaved: the arguments of its RuleError."""


def rule_error_json(rule: RuleError, step: str) -> list[object]:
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
            about = asked.segments, asked.invariants, asked.without, asked.repairs, asked.replicas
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
