"""Formats a run as a single self-contained HTML page without scripts."""

from collections.abc import Iterator, Mapping, Sequence
from math import ceil, floor, log10
from typing import NamedTuple

from malachi_model.checker.conform.frontend.formats.page import render_page
from malachi_model.checker.support.verdicts import Conclusion
from malachi_model.extensions.observe.histories import history_report
from malachi_model.extensions.observe.live.diagnosis import GONE, SKIPPED, UNDELIVERED, Incident
from malachi_model.extensions.observe.live.live_report import LiveResult
from malachi_model.extensions.observe.live.timeline import FaultSpan, Timeline

LIVES, ERRORS = 200, 30
"""The most anomalies with one symptom, and the most errors, that the page shows."""
WIDTH, HEIGHT = 1000, 150
"""The size of a chart's paths. They are stretched to the page's width; text keeps its size."""
SCREENS = {"narrow": 270, "wide": 720}
"""The least width of a chart in pixels, for each of the page's two layouts of fault names."""
MARKED = {UNDELIVERED: "sent", SKIPPED: "skipped", GONE: "last read"}
"""The moment in the life of a lost record that the timeline marks."""
LETTER, ROW, ROWS, LONGEST_LABEL = 7, 14, 5, 16
"""The layout of the fault names above a chart.

These are the width of a letter, the height of a row, the most rows, and the most letters of a name.
"""
Values = Sequence[float | None]


class Chart(NamedTuple):
    """A line chart over the duration of a run."""

    title: str
    lines: list[tuple[str, str, str]]
    """The label, the style and the SVG path of each line."""
    ticks: list[tuple[float, str]]
    """The height and the label of each horizontal grid line."""


class Label(NamedTuple):
    """The name of a fault, drawn above the point of a chart at which the fault began."""

    seconds: float
    row: int
    text: str
    began: float


def html_report(result: LiveResult, conclusion: Conclusion) -> str:
    """Return the HTML report on a run, with all text from servers and users escaped.

    `conclusion` is that of the whole command, which has several runs if it plays a scenario.
    """
    symptoms = result.diagnosis.symptoms.values()
    shown = [each for same in symptoms for each in same[:LIVES]]
    timeline = Timeline(result.history, result.ran.seconds, [each.anomaly for each in shown])
    step = _axis_interval(timeline.seconds / 6)
    return render_page(
        "malachi_model.extensions.observe.live",
        result=result,
        conclusion=conclusion,
        timeline=timeline,
        injections={each.since: each for fault in result.evidence for each in fault.injections},
        shown=shown,
        lanes=[_symptom_marks(same, timeline.seconds) for same in symptoms],
        charts=[_throughput_chart(timeline), _latency_chart(timeline)],
        errors=timeline.errors.most_common(ERRORS),
        outcomes=history_report.OUTCOMES,
        times=[at * step for at in range(int(timeline.seconds / step) + 1)],
        x=lambda seconds: f"{seconds / timeline.seconds:.2%}",
        labels={
            screen: list(fault_labels(timeline.faults, timeline.seconds, width))
            for screen, width in SCREENS.items()
        },
        row=ROW,
        width=WIDTH,
        height=HEIGHT,
    )


def fault_labels(faults: Sequence[FaultSpan], seconds: float, width: int) -> Iterator[Label]:
    """Yield a label for each fault that fits in a chart `width` pixels wide, without overlaps."""
    row_ends = [0.0] * ROWS
    for fault in faults:
        is_long = len(fault.name) > LONGEST_LABEL
        text = fault.name[: LONGEST_LABEL - 1] + "…" if is_long else fault.name
        x = min(fault.began / seconds * width, width - LETTER * len(text))
        # Use the first row whose last label ends to the left of this one.
        if (row := next((at for at, end in enumerate(row_ends) if end <= x), None)) is not None:
            row_ends[row] = x + LETTER * (len(text) + 1)
            yield Label(x / width * seconds, row, text, fault.began)


def _symptom_marks(incidents: Sequence[Incident], seconds: float) -> tuple[str, list[float]]:
    """Return a caption for incidents with one symptom, and their distinct, rounded times."""
    symptom = incidents[0].symptom
    caption = f"{len(incidents):,} {symptom}, marked when {MARKED.get(symptom, 'seen')}"
    places = {round(each.seconds / seconds * WIDTH) for each in incidents}
    return caption, [each / WIDTH * seconds for each in sorted(places)]


def _axis_interval(least: float) -> float:
    """Round up to the nearest 1, 2 or 5 times a power of ten, to space the ticks of an axis."""
    unit = 10.0 ** floor(log10(least))
    return next(each * unit for each in (1, 2, 5, 10) if each * unit >= least)


def _throughput_chart(timeline: Timeline) -> Chart:
    """Return the chart of calls per second, by outcome."""
    per_second = timeline.buckets / timeline.seconds
    series = {
        (label, outcome): [
            timeline.calls[outcome][at] * per_second for at in range(timeline.buckets)
        ]
        for outcome, label in (("ok", "succeeded"), ("fail", "refused"), ("lost", "unknown"))
    }
    step = _axis_interval(max(1, *(max(each) for each in series.values())) / 4)
    ticks = [(at / 4, f"{at * step:,g}") for at in range(5)]
    shares = {name: [each / step / 4 for each in values] for name, values in series.items()}
    return _build_chart("Throughput: calls a second", shares, ticks)


def _latency_chart(timeline: Timeline) -> Chart:
    """Return the chart of the median and the highest latency, on a logarithmic scale."""
    series: dict[tuple[str, str], list[float | None]] = {}
    for op in ("produce", "consume"):
        buckets = [sorted(timeline.latencies[op, at]) for at in range(timeline.buckets)]
        for label, style, share in (("median", op, 0.5), ("slowest", f"{op} slowest", 1)):
            series[f"{op}, {label}", style] = [
                log10(max(0.1, each[ceil(share * len(each)) - 1])) if each else None
                for each in buckets
            ]
    known = [each for values in series.values() for each in values if each is not None] or [0]
    low, high = floor(min(known)), floor(max(known)) + 1
    ticks = [((at - low) / (high - low), f"{10.0**at:,g}") for at in range(low, high + 1)]
    shares = {
        name: [None if each is None else (each - low) / (high - low) for each in values]
        for name, values in series.items()
    }
    return _build_chart("Latency of the calls that succeeded: milliseconds", shares, ticks)


def _build_chart(
    title: str, shares: Mapping[tuple[str, str], Values], ticks: list[tuple[float, str]]
) -> Chart:
    """Return a chart; `shares` maps (label, style) to values as fractions of its height."""
    lines = [(label, style, _svg_path(values)) for (label, style), values in shares.items()]
    return Chart(title, lines, [(round(HEIGHT * (1 - at), 1), label) for at, label in ticks])


def _svg_path(shares: Values) -> str:
    """Return an SVG path through values given as fractions of the height; None leaves a gap."""
    steps, is_drawing = [], False
    for index, share in enumerate(shares):
        if share is not None:
            point = f"{(index + 0.5) / len(shares) * WIDTH:.1f} {HEIGHT * (1 - share):.1f}"
            # "h0" draws a line of no length, so that a single point still shows.
            steps.append(f"L{point}" if is_drawing else f"M{point}h0")
        is_drawing = share is not None
    return "".join(steps)
