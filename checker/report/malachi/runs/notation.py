"""The names in a printed run of Malachi's protocol, and the legend that explains them.

Scripts, saved cases, links and JSON hold the model's own labels, which must not change. A report
writes the same things as the target's reports do:

    in a label        r0      r0.s1 or s1     r0.s1 of u      the record b1
    in a report       t/r0    t/r0/s1         u/r0/s1         rec-b1

Only text that one of our models has written may be translated, and never a user's own.
"""

import re
from collections.abc import Iterator, Mapping

from malachi_model.checker.report.common.story_parts import SEGMENT_TERM
from malachi_model.checker.support.differences import Names
from malachi_model.checker.support.wording import id_text
from malachi_model.reference.machine.state import TOPIC
from malachi_model.spec.vocabulary import RangeId, SegmentId

RECORD = r"[a-z]+[0-9_-](?![\w/'-])"
RECORDS = rf"{RECORD}(?: {RECORD})*"
PLACE = r"(?<![\w/.-])r(?P<range>\d+)(?:\.s(?P<segment>\d+))?(?![\w/]|\.\w)(?: of (?P<topic>\w+))?"
IN_SCRIPT_LABEL = re.compile(
    "|".join(
        (
            # A script chooses the names of its topics, policies and racks.
            r"(?:creates|binds \w to|policy of \w+:) \S+|racks are [^:]+",
            r"(?:seals|deletes) \w+(?![\w.])",
            # A record may be called b1 or r0, so only its place in a phrase shows that it is one.
            (
                r"(?P<verb>\b(?:produces|acknowledges|sends|refuses|holds|does not take"
                rf"|gives|goes with|not delivered:) )(?P<object>{RECORDS})"
                r"(?P<to> to \w+(?![\w.]))?"
            ),
            (
                rf"(?<![\w/.-])(?P<subject>{RECORDS})"
                r"(?= (?:reaches|fails with|was refused|comes again|finds b\d+ down))"
            ),
            PLACE,
        )
    )
)
IN_SMALL_MODEL = re.compile(
    rf"{PLACE}(?P<listing> \w+ \[)?|(?<![\w/.-])s(?P<own>\d+)\b(?: of (?P<own_topic>[tu])\b)?"
)

RECORD_TERMS = {
    r"\brec-[a-z]+(\d)": r"\g<0> is a record with the key \1.",
    r"\brec-[a-z]+_": r"\g<0> is a record without a key.",
    r"\brec-[a-z]+-": r"\g<0> is a record with the empty key.",
    r"\b(f\d+)\.(\d+)\b(?!\.\d)": r"\g<0> is batch \2 of \1.",
    r'"[\w.]+"': r"\g<0> is a record.",
}
"""How the older models name their records. In a run of the machine, such a word is the user's."""
TERMS = {
    **SEGMENT_TERM,
    r"(?s)\A(?!.*/s\d).*?\b((\w+)/r(\d+))": r"\1 is range \3 of the topic \2.",
    **RECORD_TERMS,
    r"\bc\d (?:asks|reads)": "c1 is a consumer.",
    r"\bview\b": "A view is a frontend's cached copy of the control plane.",
    r"\bheads?\b": "A head is an active segment, the one to which a frontend appends.",
    r"\bcounter": "A counter is the offset that a frontend expects a range's next record to get.",
    r"\bfence": "A fence closes a broker's copy of a segment, and returns where the copy ends.",
    r"\b(?:rolls|sweeps)\b": "A roll fences and seals a segment, and a sweep rolls the old ones.",
    r"\bhorizon": "The read horizon is the offset below which a frontend lets consumers read.",
    "recovery|seed_range": "In a recovery, a frontend asks brokers where a range ends.",
    r"\bjournal": "A journal has the commands that a frontend applies again after a refresh.",
    "coordinator": "The coordinator does failovers, and runs on a frontend.",
    "other caller": "The other caller is retention, an operator, or a frontend that is not shown.",
    r"commits \S+ at ((\d+)\.(\d+))": r"The position \1 is offset \3 of source \2.",
    r"\bsource \d": "The sources of a range are its ancestors and then itself, counted from 0.",
    "is asked(?! to)": "`is asked` shows what a frontend answers about topics and groups.",
    "finds what is": "`finds what is ...` asks which segments retention would delete.",
    "in vain": "A request that is made `in vain` has to be refused.",
    "things settle": "When `things settle`, time passes until every unanswered fence is due again,"
    " and each frontend sends its fences and refreshes.",
    "comes to rest": "When the cluster `comes to rest`, each timer runs without a further fault,"
    " and then a client tries it.",
    "the audit": "The audit ends the faults, lets the cluster recover, and tests it as a client.",
}
"""The sentences of a legend, each by the pattern of what it explains."""
TEXT_TERMS = {
    r"\b[fb]\d+: \w+\(": "`f1: x()` says that f1 takes the action x of reference/machine.",
    r"\brec-(\d+)": r"\g<0> is the record of the machine's produce number \1.",
    **TERMS,
    r"\b(f\d+) lists": r'"\g<0>" is what \1 has cached of the control plane.',
    r"\bf\d+ (?:pending roll|awaits)": "A roll is pending until its frontend knows that the"
    " segment is closed. The frontend awaits the reply to a fence that it has sent.",
    " => ": '"=>" leads from a request to its reply.',
    " -> ": '"->" leads from an old value to the new one.',
}
"""The legend of a run in text, which also shows how the state changes."""
EXAMPLES = ("t/r0/s1", 'commits t/r0 at 0.2 rec-1 rec-a0 rec-a_ rec-a- f1.2 "x" f1 lists')
"""Text for each sentence of the legend that quotes its run."""


def terms_for(terms: Mapping[str, str], *, is_machine: bool) -> Mapping[str, str]:
    """Return those sentences of a legend that apply to the machine, or to another model."""
    return {it: terms[it] for it in terms if not (is_machine and it in RECORD_TERMS)}


def whole_legend() -> Iterator[str]:
    """Yield each sentence that the legend of a run can have."""
    for pattern, sentence in TEXT_TERMS.items():
        uses = filter(None, (re.search(pattern, example) for example in EXAMPLES))
        yield next((use.expand(sentence) for use in uses), sentence)


def range_text(range_id: RangeId) -> str:
    """Return the name of a range, such as `t/r0`."""
    return id_text(range_id)


def segment_text(segment_id: SegmentId) -> str:
    """Return the name of a segment, such as `t/r0/s1`."""
    return id_text(segment_id)


def record_text(value: bytes) -> str:
    """Return the name of a script's record, such as `rec-a0`. Any other value is quoted."""
    text = value.decode(errors="replace")
    return f"rec-{text}" if re.fullmatch(RECORD, text) else f'"{text}"'


NAMES: Names = {RangeId: range_text, SegmentId: segment_text}


def script_text(label: str, topic: str = TOPIC) -> str:
    """Translate a label of the cluster model. A range that names no topic is one of `topic`."""

    def translated(found: re.Match[str]) -> str:
        if names := found["object"] or found["subject"]:
            records = " ".join(record_text(name.encode()) for name in names.split())
            return f"{found['verb'] or ''}{records}{found['to'] or ''}"
        return _place_text(found, topic) if found["range"] else found[0]

    return IN_SCRIPT_LABEL.sub(translated, label)


def small_model_text(text: str) -> str:
    """Translate a label or a state of a small model, in which `s1` may stand for a segment."""
    listed_range = "0"

    def translated(found: re.Match[str]) -> str:
        nonlocal listed_range
        if found["own"]:
            return f"{found['own_topic'] or TOPIC}/r{listed_range}/s{found['own']}"
        if found["listing"]:  # as in `r1 active [0, 2) with s0 from 0`
            listed_range = found["range"]
        return _place_text(found, TOPIC) + (found["listing"] or "")

    text = re.sub(r"^(f\d+) owes$", r"\1 pending roll", text)
    text = re.sub(r"^(f\d+) owes the roll", r"\1 requests the roll", text)
    text = re.sub(r"^fence (f\d+)/(s\d+)", r"\1's fence of \2", text)
    text = re.sub(r"\b(b\d+)\.(s\d+)", r"\2 at \1", text)
    return IN_SMALL_MODEL.sub(translated, text)


def _place_text(found: re.Match[str], topic: str) -> str:
    name = f"{found['topic'] or topic}/r{found['range']}"
    return f"{name}/s{found['segment']}" if found["segment"] else name
