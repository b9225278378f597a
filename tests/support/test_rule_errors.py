"""A rule that raises, hangs or returns nothing is reported with its name and its line."""

import pickle
import signal
import subprocess
import sys
from contextlib import suppress
from dataclasses import replace
from importlib.util import module_from_spec, spec_from_file_location
from threading import Thread

import pytest

from malachi_model.checker.search.explore import Options, search
from malachi_model.checker.search.simulation import simulate
from malachi_model.checker.support import checkouts, watchdog
from malachi_model.checker.support.errors import EndlessRuleError, ModelError
from malachi_model.checker.support.exits import Exit, error_line
from malachi_model.checker.support.rule_errors import as_rule_error
from malachi_model.checker.support.rule_loader import RuleLoader
from malachi_model.checker.support.watchdog import Watchdog
from tests.support.searches.search_models import counters


@pytest.fixture
def load(tmp_path, monkeypatch):
    """Import a text as the module `reference/target/toy.py`."""
    monkeypatch.setattr(checkouts, "INSTALLED", tmp_path.resolve())
    name, path = "malachi_model.reference.target.toy", tmp_path / "reference/target/toy.py"
    path.parent.mkdir(parents=True)

    def run(text):
        path.write_text(text, "utf-8")
        spec = spec_from_file_location(name, path, loader=RuleLoader(name, str(path)))
        module = module_from_spec(spec)
        spec.loader.exec_module(module)
        return module

    return run


def blamed(action):
    """Run an action that must fail by the user's fault; return the message after the file name."""
    with pytest.raises(BaseException) as raised:  # noqa: PT011 - whatever the rule raises
        action()
    line, code = error_line(raised.value)
    assert code is Exit.USAGE
    return line.removeprefix("reference/target/toy.py:")


@pytest.mark.parametrize(
    ("body", "said"),
    [
        ("return 1 // 0", "2: rule raises ZeroDivisionError"),
        ("return next(1 // 0 for _ in 'a')", "2: rule raises ZeroDivisionError"),
        ("return __import__('json').loads('')", "2: rule raises JSONDecodeError"),
        ("return rule(a)", "2: rule raises RecursionError"),
        ("raise SystemExit", "2: rule raises SystemExit"),
        ("a + 1", "2: rule returns nothing"),
        ("if a: return\n    return a", "2: rule returns nothing"),
        ("if not a:\n        return True", "2: rule returns nothing"),
        ("while True:\n        break", "2: rule returns nothing"),
        ("try: return 1 // 0\n    except Exception: pass", "2: rule returns nothing"),
        ("for _ in 'a':\n        return None\n    return a", "3: rule returns nothing"),
        ("match a:\n        case 1: a + 1", "2: rule returns nothing"),
        ("pass\nimport missing", "3: the import raises ModuleNotFoundError"),
        ("if a", "2: no valid Python"),
    ],
)
def test_a_slip_is_the_users_error_with_its_rule_and_line(load, body, said):
    text = f"\ufeffdef rule(a: int) -> int:\n    {body}\n"

    assert blamed(lambda: load(text).rule(1)).startswith(said)


def test_a_method_and_a_decorated_rule_must_return_their_results_too(load):
    module = load(
        "import functools\nclass Box:\n    def size(self) -> bool:\n        pass\n"
        "@functools.cache\ndef rule() -> bool:\n    pass\n"
    )

    assert blamed(module.Box().size).startswith("4: Box.size returns nothing")
    assert blamed(module.rule).startswith("7: rule returns nothing")


@pytest.mark.parametrize("hint", ["", " -> None", " -> int | None", " -> 'Maybe'", " -> object"])
def test_a_rule_whose_type_allows_it_may_return_none(load, hint):
    assert load(f"Maybe = int | None\ndef rule(){hint}:\n    return\n").rule() is None


@pytest.mark.slow
def test_the_guards_change_no_function_of_the_reference():
    """Otherwise a command and a program that imports the checker would not share verdicts."""
    program = """
import pkgutil, sys
from malachi_model import reference
from malachi_model.checker.support import rule_loader
for each in pkgutil.walk_packages(reference.__path__, rule_loader.PACKAGE):
    __import__(each.name)
modules = [each for name, each in sys.modules.items() if name.startswith(rule_loader.PACKAGE)]
before = {it: it.__code__ for each in modules for it in rule_loader.functions_in(each)}
rule_loader.guard_reference()
print(len(before) > 200, [each for each, code in before.items() if each.__code__ is not code])
"""

    assert subprocess.check_output([sys.executable, "-c", program], text=True) == "True []\n"


def test_a_rule_prints_to_standard_error(load, capsys):
    load("def rule():\n    print('here', 1)\n").rule()

    assert capsys.readouterr() == ("", "here 1\n")


def test_an_error_of_the_checker_is_blamed_on_no_rule_that_called_it(load):
    module = load("def rule(effect):\n    return effect(None)\n")

    with pytest.raises(AttributeError) as raised:
        module.rule(search)

    assert as_rule_error(raised.value) is None


@pytest.mark.parametrize(
    "explore",
    [search, simulate, lambda model: search(model, options=Options("compiled", plain_states=1))],
    ids=["plain", "walks", "compiled"],
)
@pytest.mark.slow_except("plain", "walks")
def test_the_error_of_a_rule_has_the_run_that_leads_there(load, explore):
    rule, model = load("def rule(left):\n    assert left < 3\n").rule, counters(5)
    step = next(each for each in model.steps if each.reads == ("left",))
    raising = replace(step, rule=lambda left: rule(left) or step.rule(left))

    with pytest.raises(ModelError) as raised:
        explore(replace(model, steps=(raising,)))

    sent = pickle.loads(pickle.dumps(as_rule_error(raised.value)))  # noqa: S301 - our own
    assert (sent.function, sent.line) == ("rule", 2)
    assert sent.run.steps == ("0 goes up", "1 goes up", "2 goes up", step.name)


@pytest.fixture
def watching(monkeypatch):
    """A watchdog that is running, a hundred times as fast as that of a command."""
    monkeypatch.setattr(watchdog, "INTERVAL", 0.001)
    monkeypatch.setattr(watchdog, "LEAST_PATIENCE", 0.01)
    before, dog = signal.getsignal(signal.SIGALRM), Watchdog(patience=1e9)
    yield dog
    dog.stop()
    signal.signal(signal.SIGALRM, before)


ENDLESS = "def rule():\n    while True:\n        try: pass\n        except Exception: pass\n"


def test_an_endless_rule_is_ended(load, watching):
    rule = load(ENDLESS).rule
    watching.limit(0.01)
    watching.start(lambda: False)

    assert "rule does not return" in blamed(rule)


def test_a_request_to_stop_interrupts_a_long_call_and_says_where(load, watching):
    rule = load(ENDLESS).rule
    watching.start(lambda: True)

    with pytest.raises(KeyboardInterrupt, match="during a long call of rule"):
        rule()


def test_an_endless_rule_in_another_thread_is_ended(load, watching):
    rule = load(ENDLESS).rule
    thread = Thread(target=suppressing, args=(rule,), daemon=True)
    watching.start(lambda: True)

    thread.start()
    thread.join(60)

    assert not thread.is_alive()


def suppressing(rule):
    """Run a rule until the watchdog ends it."""
    with suppress(KeyboardInterrupt):
        rule()


@pytest.mark.parametrize(("cpu_share", "samples"), [(1, 101), (0.0625, 1_601), (0, 3_000)])
def test_a_call_is_endless_after_ten_cpu_seconds_or_five_minutes(
    load, monkeypatch, cpu_share, samples
):
    rule, dog, taken = load("def rule(look):\n    while True: look()\n").rule, Watchdog(), []
    monkeypatch.setattr(watchdog, "process_time", lambda: len(taken) * cpu_share / 10)

    def sample():
        taken.append(None)
        dog.sample(signal.SIGALRM, sys._getframe(1))  # noqa: SLF001 - the frame of the rule

    with pytest.raises(EndlessRuleError):
        rule(sample)

    assert len(taken) == pytest.approx(samples, abs=1)


def test_many_calls_of_a_rule_are_not_one_endless_call(load):
    rule, dog = load("def rule(look):\n    look()\n").rule, Watchdog(patience=1)

    def sample():
        dog.sample(signal.SIGALRM, sys._getframe(1))  # noqa: SLF001 - the frame of the rule

    for _ in range(50):
        rule(sample)

    assert str(dog.interruption()) == ""
