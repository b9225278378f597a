"""The one path through `conform run`: four stages, with values between them.

    RunOptions -> select -> Plan -> run -> Results -> judge -> Conclusion -> report

`docs/architecture.md` follows an option along it.
"""

from contextlib import closing
from typing import TYPE_CHECKING

from malachi_model.checker.conform.stages.judge import judge
from malachi_model.checker.conform.stages.options import RunOptions
from malachi_model.checker.conform.stages.report import report
from malachi_model.checker.conform.stages.run import run
from malachi_model.checker.conform.stages.select import select
from malachi_model.checker.support.exits import Exit

if TYPE_CHECKING:
    from malachi_model.checker.conform.stages.search import Search


def conform(asked: RunOptions, search: Search) -> Exit:
    """Test a frontend, and print and write the reports. Raises CommandError."""
    plan = select(asked)
    with closing(plan.bench):
        results = run(plan, search)
    conclusion = judge(results.summary)
    return report(results, conclusion)
