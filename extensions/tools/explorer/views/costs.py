"""Describes what users may suffer when an invariant breaks.

The description depends on the property in `spec/properties.md` that the invariant's rule
supports.
"""

from malachi_model.spec.clauses import Clause

COSTS = {
    "S1 S2 S7 S27": "Two records can get the same offset, and consumers get only one of them.",
    "S3 S4 S6 S38": "The recorded end of a segment can be wrong. Consumers then never get the"
    " acknowledged records above it, or wait for records that do not exist.",
    "S5 S30": "A producer is told that its record is safe, and no consumer gets it.",
    "S8": "A producer is told the wrong offset, or that a stored record has failed.",
    "S9 S10 S11 S12 S29": "The frontend goes on from the wrong offset or segment: produces fail, or"
    " consumers are not shown records that are stored.",
    "S13 S14 S36": "Records can land in a range that consumers of their key do not read any more.",
    "S15 S16 S19": "A consumer misses records, gets them twice, or gets them out of order.",
    "S17": "A consumer is not told the truth about the records that it has missed.",
    "S18 S20": "A consumer takes itself for caught up while records are stored, or gets errors for"
    " a range that could be read.",
    "S21 S22 S35 P3": "The frontend works from a wrong view, so produces go to the wrong segment"
    " and reads miss records.",
    "S23 S24": "Produces and reads go to brokers that no longer hold the segment.",
    "S25 S26 S28 P1 P2 P4 P7 P10": "Produces fail or wait without need, or a segment is never"
    " closed and so never expires.",
    "S31": "A consumer group resumes at the wrong position, and repeats or misses records.",
    "S32": "Records survive fewer failures than was asked for, or a produce is refused.",
    "S33": "A consumer gets a page that is too large, ends too early, or comes from a stale copy.",
    "S34 P5 P6 P8": "A consumer stops for good in front of records that are stored.",
    "S37": "A consumer has acted on a record that later is not in the log.",
    "P9": "A range can no longer be split or merged.",
}
OF_CHAPTERS = {
    "placing": "S32",
    "producing": "S9",
    "rolling": "S4",
    "healing": "S5",
    "reading": "S16",
}
"""The default property of each chapter, for rules that cite no property themselves.

The properties are in `spec/properties.md`. Chapters that are not listed use S21, the property about
frontends' views.
"""


def user_impact(spec_rule: Clause) -> str:
    """Describe what users may observe if a rule is violated."""
    costs = {name: cost for names, cost in COSTS.items() for name in names.split()}
    named = (*spec_rule.properties, OF_CHAPTERS.get(spec_rule.chapter, "S21"))
    return next(costs[each] for each in named if each in costs)
