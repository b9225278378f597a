"""Asking a benchmark for its usage must not start minutes of work, or overwrite generated files."""

import runpy
import sys

import pytest

from testbed.checkouts import ROOT

PROGRAMS = sorted(
    ".".join(path.relative_to(ROOT).with_suffix("").parts)
    for path in (ROOT / "bench").rglob("*.py")
    if '__name__ == "__main__"' in path.read_text("utf-8")
)
pytestmark = [
    pytest.mark.slow,
    # Some benchmarks import others, and `runpy` warns when it runs a module that is imported.
    pytest.mark.filterwarnings("ignore:.*found in sys.modules:RuntimeWarning"),
]


def exit_code_of(program, argument, monkeypatch):
    """Run a benchmark as `python -m` does, but in this process, where the imports are paid once."""
    monkeypatch.setattr(sys, "argv", [program, argument])
    with pytest.raises(SystemExit) as ended:
        runpy.run_module(program, run_name="__main__", alter_sys=True)
    return ended.value.code


@pytest.mark.parametrize("program", PROGRAMS)
def test_a_benchmark_answers_help_with_its_usage(program, monkeypatch, capsys):
    assert exit_code_of(program, "--help", monkeypatch) == 0
    assert capsys.readouterr().out.lower().startswith(f"usage: python -m {program}")


def test_a_wrong_name_is_refused_with_the_right_ones(monkeypatch, capsys):
    assert exit_code_of("bench.cross_checks.adoption", "fetch-topik", monkeypatch) == 2
    assert "fetch-topic" in capsys.readouterr().err
