"""Names the rule behind a violation in a run of the documented or repaired protocol.

An invariant cites the rule that states a property, and every node may have obeyed that rule. The
cause lies elsewhere: in the rule that a seeded defect changes, in an assumption that was switched
off, or, for a known bug, in a rule that the documented protocol lacks.
"""

from malachi_model.checker.bugs.bugs import BUGS
from malachi_model.checker.bugs.protocol_bugs import (
    ASSUMED,
    PROTOCOL_BUGS,
    ProtocolBug,
    protocol_bug_of,
)
from malachi_model.checker.model.cases.case_types import Violated
from malachi_model.checker.model.malachi.counterexamples.assumptions import (
    Assumption,
    assumption_named,
)
from malachi_model.checker.model.malachi.counterexamples.catalogue import (
    KnownCounterexample,
    counterexample_named,
)
from malachi_model.checker.model.malachi.defects.seeding import Defect
from malachi_model.checker.report.lookup.citations import tagged_rule_ids
from malachi_model.extensions.tools.explorer.stepping.machine_stepping import MachineStepper
from malachi_model.extensions.tools.explorer.stepping.screen_types import (
    Cause,
    cause_citing,
    defect_cause,
)
from malachi_model.extensions.tools.explorer.stepping.stages import Path
from malachi_model.extensions.tools.explorer.stepping.subjects import evidence_named
from malachi_model.reference.repair_table import REPAIRS


def cause_of(violation: Violated, rule: str, path: Path) -> Cause | None:
    """Return why a run under the rules named `rule` has a violation, or None if that is unknown."""
    if named := named_cause(violation.excuse):
        return named
    known = counterexample_named((violation.counterexample or violation.excuse).partition(" ")[0])
    match known or evidence_named(rule):
        case Defect() as defect:
            broken = tagged_rule_ids(defect.function.__doc__ or "") or [violation.rule_id]
            return defect_cause(defect.name, defect.change, broken)
        case Assumption() as assumption:
            return _assumption_cause(assumption)
        case KnownCounterexample(name=name) if bug := protocol_bug_of(name):
            return _bug_cause(bug)
        case KnownCounterexample(name=name) if assumed := assumption_named(ASSUMED.get(name, "")):
            return _assumption_cause(assumed)
    triggered = (bug for step in path[violation.step].shown for bug in step.bugs)
    return next((_bug_cause(bug) for bug in triggered if violation.invariant in bug.breaks), None)


def cause_in_machine(stage: MachineStepper, violation: Violated, path: Path) -> Cause | None:
    """Return the known bug behind a violation in a run of the machine, if there is one."""
    # Under other rules, a run repeats its state for each step that cannot happen there.
    taken = list(dict.fromkeys(path[: violation.step + 1]))
    return next(map(named_cause, stage.known_bugs(taken, violation.invariant)), None)


def named_cause(name: str) -> Cause | None:
    """Return the known bug with this name as a cause; None if there is no such bug."""
    for bug in PROTOCOL_BUGS:
        if bug.name == name:
            return _bug_cause(bug)
    return Cause(f"The known bug {name}. {BUGS[name].title}.", "", []) if name in BUGS else None


def _assumption_cause(assumption: Assumption) -> Cause:
    said = f"The assumption {assumption.name} does not hold in this run: {assumption.without}."
    return cause_citing(said, "The rule that relies on it", [assumption.rule_id])


def _bug_cause(bug: ProtocolBug) -> Cause:
    said = f"The known bug {bug.name}. {bug.title}, and the documented protocol allows that."
    repairs = [REPAIRS[name].rule_id for name in bug.repairs]
    return cause_citing(said, "Missing rule, which our repair adds", repairs)
