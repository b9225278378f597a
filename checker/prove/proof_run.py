"""Proves obligations in several processes, and caches the results.

If a process ends before it answers, the obligation's result is `unknown`. All processes hash
strings with the same seed. A rule that stops early in a `Map` follows the order of its keys'
hashes, so with a random seed the number of paths would vary.

The process that decides an obligation also caches the result. The cache key is a hash of the code
that this process has loaded: see `search.verdict_cache`.
"""

import json
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from malachi_model.checker.model.malachi.defects.defects import DEFECTS_BY_NAME
from malachi_model.checker.prove.engine.edited_branches import (
    EXERCISED,
    edited_probes,
    probing_edits,
)
from malachi_model.checker.prove.engine.implication import (
    obligation_json,
)
from malachi_model.checker.prove.engine.solving import Hearer, QueryWriter
from malachi_model.checker.prove.repaired.proof import REPLICAS, prove_step, rules_with
from malachi_model.checker.rules.rules import REFERENCE, Rules, with_changes
from malachi_model.checker.search.fingerprints import UnknownValueError
from malachi_model.checker.search.verdict_cache import VerdictCache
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

_CACHE_IGNORES = ("Path",)  # the folder for scripts, which are only written

Plain = dict[str, object]
"""A dict that can be written as JSON."""


@dataclass(frozen=True, slots=True)
class ProofSetup:
    """The settings of a proof: its repairs, its bounds and its time limit."""

    segments: int = 3
    timeout: float = 300.0
    """The limit in seconds, both on CPU time per obligation and on wall time per query."""
    scripts: str | None = None
    """The folder to which solver queries are written; None to write none."""
    repairs: tuple[str, ...] | None = None
    """For the durability proof (mode `raft`), the repairs that are on; None for other proofs."""
    replicas: int = REPLICAS
    """For the durability proof, how many replicas each segment has."""

    def rules(self, defect: str | None) -> Rules:
        """Return the reference's rules, with this setup's repairs and with `defect`, if any."""
        changes = {} if defect is None else DEFECTS_BY_NAME[defect].changes
        if self.repairs is not None:
            return rules_with(self.repairs, changes)
        return with_changes(REFERENCE, changes) if changes else REFERENCE

    def hearer(self, obligation: str) -> Hearer | None:
        """Return what writes each query of an obligation to a file, if `scripts` asks for that."""
        if self.scripts is None:
            return None
        return QueryWriter(Path(self.scripts), obligation).write_query


def run_obligation(name: str, asked: ProofSetup, rules: Rules) -> Plain:
    """Try to prove one obligation of the durability proof, and return its result as a dict."""
    hear = asked.hearer(name)
    return prove_step(name, rules, asked.segments, asked.timeout, hear, replicas=asked.replicas)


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
            about = asked.segments, asked.repairs, asked.replicas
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
