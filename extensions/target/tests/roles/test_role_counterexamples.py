"""The runs that were made of surviving mutants, and the watch that finds them.

A mutant is one of the target's roles with one small automatic edit. For mutants that the other runs
missed, a failing run is stored, whose `about` text names them. A frozen revision is an earlier
version of the protocol, whose source is archived.
"""

import re
from functools import partial

import pytest

from malachi_model.checker.model.cases.case_files import load_case
from malachi_model.extensions.target.model.random.random_runs import play_seed
from malachi_model.extensions.target.model.simulator.nodes import roles_in
from malachi_model.extensions.target.model.simulator.revisions import LATEST, frozen
from malachi_model.extensions.target.model.target_cases import revision_of
from malachi_model.extensions.target.roles.default_runs import (
    CASES,
    case_names,
    default_names,
    plays_named,
)
from testbed.mutants.mutant_watch import MutantWatch, function_of, mutated_code, with_code
from testbed.mutants.role_mutants import ROLES, InMemory, MutatedRole, case_name_of, target_mutants

pytestmark = pytest.mark.slow

MUTANT_NAME = re.compile(r"[\w.]+:[\w.]+:\w+:\d+")


@pytest.fixture(scope="module")
def mutants():
    """The mutants of the target's roles, by name."""
    return {each.name: each for each in target_mutants()}


def case_named(name):
    """Load a stored counterexample."""
    return load_case(CASES / f"{name}.toml")


def plays_of(name):
    """Return each role whose default test has a stored run, with that run."""
    roles = [role for role in ROLES if name in default_names([role])]
    assert roles, f"{name} is in the default test of no role"
    return [(role, plays_named([role], [name])[name]) for role in roles]


@pytest.mark.parametrize("name", case_names())
def test_a_stored_run_catches_each_mutant_that_it_names(name, mutants):
    named = MUTANT_NAME.findall(case_named(name).heading.about)

    assert named
    for role, play in plays_of(name):
        for mutant in named:
            assert MutatedRole(mutants[mutant], role).fails(play), mutant


@pytest.mark.long_except(every=12)
@pytest.mark.parametrize("name", case_names())
def test_the_reference_passes_a_stored_run_in_each_revision_that_plays_it(name):
    for revision in range(revision_of(case_named(name)), LATEST + 1):
        for role, play in plays_of(name):
            trial = play(InMemory([role], getattr(roles_in(revision), role), revision))

            assert (trial.failure, trial.is_left_out) == (None, False), revision


def mutants_of_frozen_roles(revision, names, folder):
    """Return the mutants after which some runs are named, by the names of those runs."""
    folder.mkdir(parents=True)
    # A run's name begins with `mutant-MODULE-`.
    # Making mutants is slow, so only the modules that the names mention are unpacked.
    for module in {name.split("-")[1] for name in names}:
        text = frozen(revision).texts[f"reference/target/{module}.py"]
        (folder / f"{module}.py").write_text(text, "utf-8")
    return {case_name_of(mutant): mutant for mutant in target_mutants(folder)}


def test_a_run_of_a_frozen_revision_catches_the_mutant_of_that_revision(tmp_path):
    """A run stored for an earlier revision still fails on the mutant of that revision's source.

    The mutant is found by the run's name, because `about` names the mutant of today's source.
    """
    revisions = {name: revision_of(case_named(name)) for name in case_names()}
    frozen_revisions = set(revisions.values()) - {LATEST}

    assert frozen_revisions
    for revision in frozen_revisions:
        names = [name for name in revisions if revisions[name] == revision]
        mutants = mutants_of_frozen_roles(revision, names, tmp_path / str(revision) / "target")
        for name in names:
            for role, play in plays_of(name):
                assert MutatedRole(mutants[name], role, revision).fails(play), name


def test_a_mutant_that_is_not_reported_as_differing_sends_the_same_messages(mutants):
    """`MutantWatch` tells which mutants would behave differently in the random run with seed 2.

    Each of the others is then really run, and has to send what the unchanged store sent.
    """
    watched = [name for name in mutants if name.startswith("store:replicate:")]
    original_messages = play_seed(2).player.network.sent

    differing = MutantWatch(map(mutants.get, watched)).differing_in(partial(play_seed, 2), watched)

    assert 0 < len(differing) < len(watched)
    for mutant in (mutants[name] for name in watched if name not in differing):
        with with_code(function_of(mutant), mutated_code(mutant)):
            assert play_seed(2).player.network.sent == original_messages, mutant.name
