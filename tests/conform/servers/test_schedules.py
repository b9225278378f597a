"""Schedules, their files, and what the command refuses. None of this needs Elixir."""

import os
from random import Random

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.conform.servers import drawing
from malachi_model.checker.conform.servers.builds import find_build
from malachi_model.checker.conform.servers.campaign import Request, fixed_tasks, random_task
from malachi_model.checker.conform.servers.causes import CAUSES
from malachi_model.checker.conform.servers.novelty import Novelty
from malachi_model.checker.conform.servers.schedules import (
    FORMAT,
    KINDS,
    SERVERS,
    Schedule,
    move_text,
    parse_move,
    read_schedule,
)
from malachi_model.checker.conform.servers.stored_schedules import stored_schedules, variation_of
from malachi_model.checker.support.exits import Exit

WORDS = [*KINDS, *SERVERS, "n1", "n2", "n9", "cp", "a", "0", "2", "-1", "٣", "9" * 30, '"', "é"]


def random_moves(random, setup, tries):
    """The moves among random lines. Any other line has to be refused with a ValueError."""
    for _ in range(tries):
        words = [random.choice([*KINDS]), *random.choices(WORDS, k=random.randint(0, 3))]
        try:
            yield parse_move(" ".join(words), setup)
        except ValueError:
            continue


def checkout_in(folder):
    ebin = folder / "_build/dev/lib/malachi/ebin"
    ebin.mkdir(parents=True)
    (ebin / "Elixir.Malachi.beam").touch()
    (ebin / "malachi.app").write_text('{application,malachi,[{vsn,"0.30.0"}]}.')
    (folder / "lib").mkdir()
    (folder / "lib/malachi.ex").touch()
    return folder


@pytest.mark.parametrize("seed", range(3))
def test_a_schedule_comes_back_from_its_file(seed, tmp_path):
    random = Random(seed)
    setup = drawing.draw_setup(random)
    schedule = Schedule(setup, tuple(random_moves(random, setup, 600)))
    (tmp_path / "case.toml").write_text(schedule.as_toml('a "harm"\nof two lines'), "utf-8")

    assert len(schedule.moves) > 5
    assert read_schedule(tmp_path / "case.toml") == schedule


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("moves = [", "case.toml"),
        ("nodes = 3", "`moves` has to be a list"),
        ("node = 3\nmoves = []", "nodes"),
        ("nodes = 6\nmoves = []", "from 1 to 5"),
        ('topic = "../t"\nmoves = []', "`topic`"),
        ('settings = {log_data_dir = "/"}\nmoves = []', "`log_data_dir` has to be a number"),
        ('moves = ["produxe n1"]', "produce"),
        ('moves = ["hold n1"]', "`hold END END`"),
        ('moves = ["cut n1 n1"]', "two different nodes"),
        ('moves = ["crash n4"]', "'n4' is none of n1, n2, n3"),
        ("moves = [3]", "3 is no move"),
    ],
)
def test_a_wrong_schedule_is_refused_in_one_line(text, words, tmp_path, capsys):
    (tmp_path / "case.toml").write_text(f'format = "{FORMAT}"\n{text}')

    assert run(["conform", "servers", "--schedule", str(tmp_path / "case.toml")]) == Exit.USAGE

    (line,) = capsys.readouterr().err.splitlines()
    assert words in line


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        ([], "run `mix compile`"),
        (["--fixed", "stale-haed"], "stale-head"),
        (["--also", "wip"], "wipe"),
    ],
)
def test_a_wrong_argument_is_refused(arguments, words, tmp_path, capsys):
    assert run(["conform", "servers", str(tmp_path), *arguments]) == Exit.USAGE
    assert words in capsys.readouterr().err


def test_a_build_has_the_version_of_its_application(tmp_path):
    assert find_build(checkout_in(tmp_path)).version == "0.30.0"


def test_a_source_that_was_edited_after_the_build_is_refused(tmp_path, capsys):
    source = checkout_in(tmp_path) / "lib/malachi.ex"
    os.utime(source, (0, source.stat().st_mtime + 60))

    assert run(["conform", "servers", str(tmp_path)]) == Exit.USAGE
    assert "malachi.ex is newer than the build" in capsys.readouterr().err


def test_a_missing_elixir_is_named(tmp_path, capsys, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))

    assert run(["conform", "servers", str(checkout_in(tmp_path))]) == Exit.USAGE
    assert "elixir is not on the PATH" in capsys.readouterr().err


def test_each_cause_has_a_stored_schedule_with_a_control():
    assert {stored.bug for stored in stored_schedules()} == CAUSES.keys()
    assert all(stored.schedule != stored.control for stored in stored_schedules())


def test_a_variation_is_a_schedule_with_all_faults_and_requests_of_the_original():
    def without_timing(schedule):
        return {move for move in schedule.moves if move[0] not in {"wait", "step", "priorities"}}

    for stored in stored_schedules():
        varied = variation_of(stored.schedule, "1")

        assert varied != stored.schedule
        assert without_timing(varied) == without_timing(stored.schedule)
        assert tuple(parse_move(move_text(it), varied.setup) for it in varied.moves) == varied.moves


def test_every_third_random_run_varies_a_fixed_bug(tmp_path):
    request = Request(checkout=tmp_path, fixed={"first-source"})

    plays = [random_task(request, number, Novelty()).play for number in range(6)]

    varied = [it.keywords["schedule"] for it in plays if "schedule" in it.keywords]
    assert [schedule.setup.nodes for schedule in varied] == [4, 4]
    assert varied[0] != varied[1]


def test_the_shortest_stored_schedules_are_played_first(tmp_path):
    lengths = {it.name: len(it.schedule.moves) for it in stored_schedules()}

    played = [lengths[task.name] for task in fixed_tasks(Request(checkout=tmp_path))]

    assert played == sorted([*lengths.values()] * 2)
