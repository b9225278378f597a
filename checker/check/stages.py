"""The one path through `check`: four stages, with values between them.

    Request -> select -> Plan -> run -> Results -> judge -> Conclusion -> report

`docs/architecture.md` follows an option along it.
"""

from contextlib import ExitStack
from math import inf

from malachi_model.checker.check.judge import judge
from malachi_model.checker.check.report import Reported, report
from malachi_model.checker.check.request import Request
from malachi_model.checker.check.run import run
from malachi_model.checker.check.select import select
from malachi_model.checker.support.shrinking import ALLOWANCE

BRIEF_SHRINKING = 4_000
"""With `-x`, shrinking stops once it has played so many steps, which takes a few seconds."""


def check(request: Request) -> Reported:
    """Do what a request asks for, and print and write the reports."""
    is_brief = request.is_fail_fast and not request.shrinks_fully
    # A report plays counterexamples again, so the user's code stays in force until the end.
    with ALLOWANCE.limited_to(BRIEF_SHRINKING if is_brief else inf), ExitStack() as resources:
        plan = select(request, resources)
        results = run(plan)
        conclusion = judge(results)
        return report(results, conclusion)
