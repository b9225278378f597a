"""The figures of `cluster` and `judge`: `python -m bench.detection.cluster --help` lists them.

`harm` and `detection` take `--brokers FILE.py`: a module whose `FAULTY_BROKERS` are used in place
of those that ship. extensions/observe/tests/support/more_brokers.py is an example.
"""

import os
import runpy
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from itertools import islice, product
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Any

import click
import psutil

from malachi_model.checker.conform.frontend.stand_ins.defective import FAULTY_BROKERS, FaultyBroker
from malachi_model.checker.model.common.terms import to_json_line
from malachi_model.checker.support.garbage import infrequent_gc
from malachi_model.checker.support.processes import map_in_workers
from malachi_model.extensions.observe.logs.formats.log_format import KINDS, RECOMMENDED
from malachi_model.extensions.observe.logs.log_checker import EventLogChecker, judge_events
from malachi_model.extensions.observe.logs.reading.lines import events_from_files
from malachi_model.extensions.observe.logs.results.log_report import LogReport
from malachi_model.extensions.observe.simulation.campaign import Campaign, Damage
from malachi_model.extensions.observe.simulation.event_log import event_log_lines
from malachi_model.extensions.observe.simulation.implementations import LocalMember
from malachi_model.extensions.observe.simulation.run_types import SeedRun
from malachi_model.extensions.observe.simulation.schedule import Shape
from testbed.histories.cluster_logs import (
    anomalies_in,
    endless_log,
    first_alarming_cut,
    has_emptied_a_range,
    judged,
    logs_to_cut,
    outside_the_log,
    run_of,
    run_with_holes,
    thinned,
)

LOGGED = {"all": KINDS, "six": RECOMMENDED, "three": RECOMMENDED[:3], "bare": KINDS}
LOGGED |= {"six-": RECOMMENDED, "three-": RECOMMENDED[:3]}
"""Which kinds are logged; `bare` is without stamps, and `-` without counts of unlogged calls."""
FATES = ("none", "missed", "destroyed", "duplicate")
"""Clients miss a record; only the stores show its loss; it is lost, and a duplicate survives."""
COLUMNS = ("differ", "departs", *LOGGED, "earliest", "allowed")
"""The last: nothing is impossible, and the checker names a call that differs in an allowed way."""


def number(name: str, default: int) -> Callable[[Any], Any]:
    """An option that is a count."""
    return click.option(name, type=click.IntRange(1), default=default, show_default=True)


def brokers_of(_context: click.Context, _option: object, given: str | None) -> list[FaultyBroker]:
    """The defective brokers of a module, or some or all of those that ship."""
    if given and given.endswith(".py"):
        return list(runpy.run_path(given)["FAULTY_BROKERS"])
    # A broker that only leaves a bug of the protocol open is the reference itself.
    shipped = {each.name: each for each in FAULTY_BROKERS if not each.protocol_bug}
    return [shipped[name] for name in (given.split(",") if given else shipped)]


brokers_option = click.option("--brokers", callback=brokers_of, help="FILE.py, or D03,D09.")
workers_option = number("--workers", 2)


@click.group()
@click.pass_context
def main(context: click.Context) -> None:
    """Measure `malachi-model cluster` and `malachi-model judge`."""
    begun = time.monotonic()
    context.with_resource(infrequent_gc())
    context.call_on_close(
        lambda: print(f"{time.monotonic() - begun:.0f} s, {sum(os.times()[:4]):.0f} s of CPU")
    )


def hunt(seeds: int, enough: Damage, broker: FaultyBroker) -> tuple[dict[Damage, int], str]:
    """After how many seeds a broker first shows each damage, and its worst harm."""
    campaign = Campaign([LocalMember(broker), LocalMember(broker), LocalMember()], Shape())
    first: dict[Damage, int] = {}
    for _ in campaign.play_seeds("1", seeds):
        for each in Damage:
            if campaign.damage is not None and campaign.damage >= each:
                first.setdefault(each, campaign.runs)
        if enough in first:
            break
    worst = max(campaign.mismatches.values(), key=lambda each: each.damage, default=None)
    return first, f"{worst.harm.kind}: {worst.harm.text}" if worst and worst.harm else ""


@main.command()
@brokers_option
@number("--seeds", 1000)
@click.option("--promises", is_flag=True, help="Go on behind worse service, to a broken promise.")
@workers_option
def harm(brokers: Sequence[FaultyBroker], seeds: int, promises: bool, workers: int) -> None:
    """After how many seeds `cluster` shows each defective broker's mismatch, and its harm."""
    work = partial(hunt, seeds, Damage.PROMISE if promises else Damage.WORSE_SERVICE)
    totals: Counter[Damage] = Counter()
    print("broker  departs    harm promise")
    for at, (first, said) in map_in_workers(work, brokers, workers):
        totals.update(first.keys())
        row = "".join(f"{first.get(each, '-'):>8}" for each in Damage)
        print(f"{brokers[at].name:<7}{row}  {said[:130]}", flush=True)
    print(f"of {len(brokers):<4}" + "".join(f"{totals[each]:>8}" for each in Damage))


def detected(brokers: Sequence[FaultyBroker], seed: int) -> Counter[tuple[str, str]]:
    """For each broker whether one seed's log differs from the correct one, and what is found."""
    correct = list(event_log_lines(run_of(seed)))
    found: Counter[tuple[str, str]] = Counter()
    for broker in brokers:
        run = run_of(seed, broker)
        lines = list(event_log_lines(run))
        if lines == correct:
            continue
        found[broker.name, "differ"] += 1
        found[broker.name, "departs"] += run.mismatch is not None
        for name, kinds in LOGGED.items():
            thin = thinned(lines, kinds, has_stamps=name != "bare", has_counts="-" not in name)
            report = judged(thin)
            wrong = report.impossible
            found[broker.name, name] += bool(wrong)
            found[broker.name, "allowed"] += name == "all" and bool(report.variations) and not wrong
            if wrong and name == "all" and run.mismatch:
                # A log may differ within a freedom first; `cluster` knows the first mismatch.
                first = next(at for at, each in enumerate(lines) if each != correct[at]) + 1
                del run.steps[run.mismatch.step + 1 :]
                departs = sum(1 for _ in event_log_lines(run, has_stamps=False)) - 1
                found[broker.name, "earliest"] += wrong[0].place.line == max(first, departs)
    return found


@main.command()
@brokers_option
@number("--seeds", 40)
@number("--first", 1001)
@workers_option
def detection(brokers: Sequence[FaultyBroker], seeds: int, first: int, workers: int) -> None:
    """In how many of the runs whose log differs from the correct one `judge` finds an event."""
    found: Counter[tuple[str, str]] = Counter()
    for _, some in map_in_workers(partial(detected, brokers), range(first, first + seeds), workers):
        found += some
    totals = {name: sum(found[each.name, name] for each in brokers) for name in COLUMNS}
    print("broker " + "".join(f"{name:>9}" for name in COLUMNS))
    for each in brokers:
        print(f"{each.name:<7}" + "".join(f"{found[each.name, name]:>9}" for name in COLUMNS))
    print("total  " + "".join(f"{each:>9}" for each in totals.values()))
    print(
        "share  " + "".join(f"{each / max(1, totals['differ']):>9.1%}" for each in totals.values())
    )


def loss_of(run: SeedRun) -> str:
    """The worst fate of a record."""
    if any(each.kind == "lost" for each in run.harm):
        return "missed"
    misplaced, destroyed = outside_the_log(run)
    return "destroyed" if destroyed else "duplicate" if misplaced else "none"


def is_harmless(run: SeedRun) -> bool:
    """Whether a run loses no record, and tells no consumer of a loss that did not happen."""
    return loss_of(run) == "none" and all(each.kind != "false skip" for each in run.harm)


def alarms_in(seed: int) -> tuple[int, str]:
    """How many events the log of a correct run has, and the first false alarm or claim of harm."""
    run, lines = run_with_holes(seed)
    report = judged(lines)
    is_wrong = report.impossible or report.variations or "malformed" in report.flaws
    is_wrong = is_wrong or (bool(report.harm) and is_harmless(run))
    return report.events, "\n".join(report.report_lines(1)) if is_wrong else ""


@main.command()
@number("--events", 10_000_000)
@number("--first", 100_001)
@workers_option
def alarms(events: int, first: int, workers: int) -> None:
    """False alarms in correct runs, with skewed clocks and missing kinds. No run is used twice."""
    count_alarms(alarms_in, events, first, workers)


def count_alarms(
    work: Callable[[int], tuple[int, str]], events: int, first: int, workers: int
) -> None:
    """Go through seeds until so many events are judged. Exits with 1 if there was an alarm."""
    seen = runs = wrong = 0
    for at, (some, said) in map_in_workers(work, range(first, first + events), workers):
        seen, runs, wrong = seen + some, runs + 1, wrong + bool(said)
        if said:
            print(f"seed {first + at}: {said}", flush=True)
        if seen >= events:
            break
    print(f"{seen:,} events in {runs:,} runs: {wrong} with a false alarm")
    sys.exit(bool(wrong))


def cuts_in(seed: int) -> tuple[int, str]:
    """At how many places the logs of a run without a loss are cut, and the first false alarm."""
    run, logs = logs_to_cut(seed)
    if not is_harmless(run):
        return 0, ""
    alarming = (judged(lines[:at]) for lines in logs if (at := first_alarming_cut(lines)))
    said = next(("\n".join(report.report_lines(1)) for report in alarming), "")
    return sum("event" in each for lines in logs for each in lines), said


@main.command()
@number("--events", 3_000_000)
@number("--first", 100_001)
@workers_option
def cuts(events: int, first: int, workers: int) -> None:
    """False alarms in logs that are cut off behind each of their events in turn."""
    count_alarms(cuts_in, events, first, workers)


def loss_in(seed: int) -> tuple[bool, str, int]:
    """Whether segments expire in a correct run, what is lost, and the exit code."""
    run = run_of(seed)
    expires = any(each.name == "expire" for each in run.schedule.actions)
    return expires, loss_of(run), judged(event_log_lines(run)).exit()


@main.command()
@number("--seeds", 500)
@number("--first", 2001)
@workers_option
def losses(seeds: int, first: int, workers: int) -> None:
    """How `judge` ends on the log alone, where correct frontends lose a record and where not."""
    found = Counter(one for _, one in map_in_workers(loss_in, range(first, first + seeds), workers))
    print("retention  lost records         exit 0  exit 1  exit 3")
    for expires, fate in product((False, True), FATES):
        row = "".join(f"{found[expires, fate, code]:>8}" for code in (0, 1, 3))
        print(f"{'yes' if expires else 'no':<11}{fate:<19}{row}")


def agreement_in(seed: int) -> tuple[bool, bool, bool]:
    """Return whether a run has an anomaly in its history, has harm, and has emptied a range."""
    run = run_of(seed)
    return bool(anomalies_in(run)), bool(run.harm), has_emptied_a_range(run)


@main.command()
@number("--seeds", 1000)
@workers_option
def histories(seeds: int, workers: int) -> None:
    """In how many correct runs the invariants of harm and `conform history` find something."""
    found: Counter[tuple[bool, bool]] = Counter()
    for seed, (anomaly, harmed, emptied) in map_in_workers(agreement_in, range(seeds), workers):
        found[anomaly, harmed] += 1
        if anomaly and not harmed and not emptied:
            print(f"seed {seed}: only the history shows harm, and no range was emptied", flush=True)
    print(
        f"both {found[True, True]}, only the invariants {found[False, True]},"
        f" only the history {found[True, False]}, neither {found[False, False]}"
    )


def rate_of(paths: Sequence[Path], filling: int) -> float:
    """Events in a CPU second, over logs that are judged one by one, less their first events."""
    seen, seconds = 0, 0.0
    with infrequent_gc():
        for path in paths:
            report, begun = LogReport(), time.process_time()
            checker, read = EventLogChecker(report), events_from_files([path], report)
            for event in islice(read, filling):
                checker.add_event(event)
            if filling:
                begun = time.process_time()
            judge_events(read, checker)
            seen, seconds = seen + report.events - filling, seconds + time.process_time() - begun
            assert not report.impossible, report.impossible[0]
    return seen / seconds


@main.command()
@number("--events", 50_000)
@number("--rounds", 9)
def speed(events: int, rounds: int) -> None:
    """Events that `judge` reads from a file and judges in a second of one core."""
    filling = 8000  # so many events only tell the control plane and the stores of 2,000 segments
    logs: dict[str, tuple[Iterable[Any], int]] = {
        "runs of `cluster`": (
            (event_log_lines(run_of(seed)) for seed in range(events // 500 + 1)),
            0,
        ),
        "one long run, 20 segments": ([islice(endless_log(20), events)], 0),
        "one long run, 2,000 segments": ([islice(endless_log(2000), filling + events)], filling),
    }
    rates: dict[str, list[float]] = {name: [] for name in logs}
    # Each round has a new process, which remembers nothing of the logs.
    with TemporaryDirectory() as folder, ProcessPoolExecutor(1, max_tasks_per_child=1) as fresh:
        for row, (several, _) in enumerate(logs.values()):
            for at, lines in enumerate(several):
                Path(folder, f"{row}-{at}.jsonl").write_bytes(b"".join(map(to_json_line, lines)))
        for _, (row, name) in product(range(rounds), enumerate(logs)):
            paths = sorted(Path(folder).glob(f"{row}-*"))
            rates[name].append(fresh.submit(rate_of, paths, logs[name][1]).result())
    print(f"{'events a second':<30}{'least':>8}{'median':>8}{'most':>8}")
    for name, some in rates.items():
        print(f"{name:<30}{min(some):>8,.0f}{median(some):>8,.0f}{max(some):>8,.0f}")


@main.command()
@number("--events", 1_500_000)
def memory(events: int) -> None:
    """The memory of `judge -` while one cluster writes into its pipe."""
    command = [sys.executable, "-m", "malachi_model.checker", "judge", "-"]
    with subprocess.Popen(command, stdin=subprocess.PIPE) as child:
        assert child.stdin is not None
        for seen, line in enumerate(islice(endless_log(20), events + 1)):
            child.stdin.write(to_json_line(line))
            if seen and seen % (events // 10) == 0:
                used = psutil.Process(child.pid).memory_info().rss >> 20
                print(f"{seen:>10,} events: {used} MiB", flush=True)


@main.command()
@number("--seeds", 200)
@number("--campaigns", 4)
def steering(seeds: int, campaigns: int) -> None:
    """What steered and what independent seeds reach of the reference."""
    for is_steered in (True, False):
        reached = []
        for first in range(campaigns):
            campaign = Campaign([LocalMember()] * 3, Shape())
            for _ in campaign.play_seeds(str(first * 10_000), seeds, is_steered=is_steered):
                pass
            reached.append((len(campaign.coverage.reached), campaign.coverage.pairs))
        print("steered" if is_steered else "independent", "(branches, pairs):", *reached)


def cost_of(python: str, arguments: Sequence[str]) -> tuple[float, int]:
    """Return the CPU seconds and the peak MiB of one `cluster`, run by some Python."""
    command = [python, "-P", "-m", "malachi_model.checker", "cluster", *arguments]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as child:
        _, status, used = os.wait4(child.pid, 0)
    if status:
        raise click.ClickException(f"{' '.join(command)} has failed")
    return used.ru_utime + used.ru_stime, used.ru_maxrss >> (20 if sys.platform == "darwin" else 10)


@main.command()
@click.argument("other", metavar="PYTHON")
@number("--runs", 300)
@number("--actions", 80)
@number("--rounds", 5)
def pace(other: str, runs: int, actions: int, rounds: int) -> None:
    """Actions that `cluster` plays in a CPU second, here and with another release's PYTHON."""
    ratios = []
    print("first seed  actions a second: here   other   ratio   MiB: here   other")
    for first in range(1, 1000 * rounds, 1000):
        arguments = [f"--seed={first}", f"--runs={runs}", f"--actions={actions}"]
        (here, own), (there, others) = (cost_of(e, arguments) for e in (sys.executable, other))
        ratios.append(there / here)
        rates = f"{runs * actions / here:>24,.0f}{runs * actions / there:>8,.0f}"
        print(f"{first:>10}{rates}{ratios[-1]:>8.2f}{own:>12}{others:>8}", flush=True)
    print(f"median ratio {median(ratios):.2f}")


if __name__ == "__main__":
    main()
