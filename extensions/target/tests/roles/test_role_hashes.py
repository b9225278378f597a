"""A vnode or a frontend with a wrong hash fails, and the report names the right one.

Keys are hashed to ranges (in `values`), and topic names to vnodes (in `ring`). A race is a scripted
run, which has a `remark` if it did not go as written.
"""

import re

import pytest

from extensions.target.tests.support.roles import first_failure, programs_of
from malachi_model.extensions.target.model.simulator.nodes import Roles
from malachi_model.extensions.target.roles.scenarios.hash_races import hash_races
from malachi_model.extensions.target.roles.trials import play_race
from malachi_model.reference.hashing import position_of
from malachi_model.reference.target import ring, values

pytestmark = [pytest.mark.slow, pytest.mark.parametrize("role", ["vnode", "frontend"])]

# Each mistake is the key that is hashed in the place of the right one.
IN_NAMES_TOO = {
    "no-whole-blocks": lambda key: key and key[len(key) // 12 * 12 :].rjust(len(key), b"\0"),
    "first-block-only": lambda key: key and key[:12],
    "eleventh-byte": lambda key: key[:-1] + b"\0" if key and len(key) % 12 == 11 else key,
}
IN_KEYS = {
    **IN_NAMES_TOO,
    "empty-as-missing": lambda key: key or None,
    "missing-as-empty": lambda key: key or b"",
    "binary-as-text": lambda key: key and key.decode(errors="replace").encode(),
}


def step_with_hash(role, module, wrong_position):
    """Return the reference's step with another hash, for keys or for names."""

    def step(node, event):
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(module, "position_of", wrong_position)
            return getattr(Roles(), role)(node, event)

    return step


def hash_line(role, module, wrong_position, race, folder):
    """Run a role with a wrong hash function, and return the "hash:" line of its failure."""
    programs = programs_of(role, folder, step_with_hash(role, module, wrong_position))
    (line,) = (it for it in first_failure(programs, [race]).details if it.startswith("hash:"))
    return line


def test_the_reference_passes_and_reaches_the_races(role, tmp_path):
    for race in hash_races(role).values():
        trial = play_race(race, programs_of(role, tmp_path))

        assert (trial.failure, trial.remark) == (None, "")


@pytest.mark.parametrize("mistake", IN_KEYS)
def test_a_wrong_hash_of_keys_is_noticed(role, mistake, tmp_path):
    def wrong(key, size):
        return position_of(IN_KEYS[mistake](key), size)

    line = hash_line(role, values, wrong, "hash-of-keys", tmp_path)

    assert re.search(r"key.* has the hash \d+, and so the position \d+ of 16, in t/r\d+$", line)
    if mistake == "empty-as-missing":
        assert 'the key "" has the hash 147926629, and so the position 5 of 16' in line


def test_a_hash_without_its_highest_bit_is_noticed(role, tmp_path):
    def wrong(key, size):
        return position_of(key, size) % 2**31

    line = hash_line(role, values, wrong, "hash-in-the-largest-keyspace", tmp_path)

    assert 'the key "t" has the hash 4098008088' in line


@pytest.mark.parametrize("mistake", IN_NAMES_TOO)
def test_a_wrong_hash_of_names_is_noticed(role, mistake, tmp_path):
    def wrong(name, size):
        return position_of(IN_NAMES_TOO[mistake](name), size)

    line = hash_line(role, ring, wrong, "hash-of-names", tmp_path)

    name, said = re.search(r'"(\w+)" has the hash (\d+), and so belongs to v2', line).groups()
    assert int(said) == position_of(name.encode(), 2**32)
