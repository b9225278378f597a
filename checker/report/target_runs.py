"""Outputs a run of the target protocol that breaks an invariant, as text and as JSON."""

from collections.abc import Iterator

from malachi_model.checker.model.network import wording
from malachi_model.checker.model.network.random_runs import Run
from malachi_model.checker.model.network.service import Serve
from malachi_model.checker.model.network.statements import statement_of

SERVING = "the faults end: in rounds, timers fire, clients make requests, and all messages arrive"


def script_lines(run: Run) -> list[str]:
    """Return a line for each line of a run's script. A phase without faults is one line."""
    return [
        SERVING if isinstance(line, Serve) else wording.action_text(line, message)
        for line, message in run.lines()
    ]


def counterexample_lines(run: Run) -> Iterator[str]:
    """Yield the cluster, the steps of a run, and then the harm."""
    player = run.player
    yield wording.layout_text(player.network.layout)
    yield from wording.numbered(script_lines(run))
    yield from wording.harm_lines(player.played, player.breaches)


def counterexample_json(run: Run) -> dict[str, object]:
    """Return a run that breaks an invariant as a `counterexample` of the JSON reports."""
    breach = run.player.breaches[0]
    steps = [
        {"step": type(line).__name__, "label": label, "changes": []}
        for line, label in zip(run.script, script_lines(run), strict=True)
    ]
    clause, sentence = statement_of(breach.invariant)
    law = {"name": breach.invariant, "clause": clause, "sentence": sentence}
    return {"steps": steps, "law": law, "remark": breach.harm}
