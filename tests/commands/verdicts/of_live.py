"""The verdicts of `conform live`, on the demo and through a client program, in simulated time."""

from itertools import count

from extensions.observe.tests.support.simulated_programs import NODES, Broker, serving
from extensions.observe.tests.support.simulated_time import simulated_time
from malachi_model.extensions.observe.commands import live_runner
from malachi_model.extensions.observe.live.fault_commands import FaultError
from tests.commands.verdicts.example import Example

FORMATS = ("json", "junit", "markdown")


def on_demo(options, *trial_steps, polls_until_interrupt=None):
    """The setup of a live test of the demo server in simulated time, optionally interrupted."""

    def prepare(folder, monkeypatch):
        monkeypatch.setattr(
            live_runner, "run_live_test", simulated_time()(live_runner.run_live_test)
        )
        if polls_until_interrupt:
            polls = count()
            monkeypatch.setattr(
                live_runner, "_is_interrupted", lambda: next(polls) >= polls_until_interrupt
            )
        steps = "".join(f'{{ {step}, only = "trial" }}, ' for step in trial_steps)
        (folder / "mine.toml").write_text(
            f'setup = "any"\nsteps = [{{ produce = ["a"] }}, {steps}{{ read = "r" }}]'
        )
        return ["--demo", *options.split()]

    return prepare


def through_program(fault):
    """The setup of a live test through a fake client program, with `fault` as its kill table."""

    def prepare(folder, monkeypatch):
        class Breaking(Broker):
            async def command(self, text, *_):
                if text == "false":
                    raise FaultError("exit code 1")

        monkeypatch.setattr(
            live_runner, "run_live_test", serving(Breaking())(live_runner.run_live_test)
        )
        (folder / "f.toml").write_text(f"nodes = ['n']\n[kill]\n{fault}")
        return [*NODES, "--client=any", "--faults=f.toml", "--seconds=1"]

    return prepare


SHORT = "--seconds 1 --rate 100"
SCENARIO = "--scenario mine.toml --patience 1"
EXAMPLES = [
    Example("conform live", *row, FORMATS)
    for row in [
        ("the demo", 0, on_demo(SHORT), "no record was lost"),
        ("a defect", 1, on_demo("--wrong D70 --seconds 1 --patience 0.3"), "lost record"),
        ("a command fails", 2, through_program("do = 'false'\nundo = 'true'"), "failed each time"),
        ("an idle fault", 3, through_program("do = 'true'\nundo = 'true'"), "kill"),
        ("an interrupt", 4, on_demo(SHORT, polls_until_interrupt=3), "interrupted"),
        ("a harmless step", 0, on_demo(SCENARIO, "quiet = 0.1"), "not shown"),
        ("a wipe", 1, on_demo(SCENARIO, 'fault = "wipe"', 'undo = "wipe"'), "(shown)"),
        ("a step without effect", 3, on_demo(SCENARIO, "ranges = [1, 2]"), "set-up"),
        (
            "an interrupted scenario",
            4,
            on_demo(SCENARIO, "quiet = 9", polls_until_interrupt=40),
            "not run to its end",
        ),
    ]
]
