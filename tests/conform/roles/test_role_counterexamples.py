"""The runs that were made of surviving mutants, and the watch that finds them."""

from functools import partial

import pytest

from malachi_model.checker.conform.roles.default_runs import (
    CASES,
    case_names,
    default_names,
    plays_named,
)
from malachi_model.checker.model.cases.case_files import load_case
from malachi_model.checker.model.network.random.random_runs import play_seed
from testbed.mutants.mutant_watch import MutantWatch, function_of, mutated_code, with_code
from testbed.mutants.role_mutants import ROLES, MutatedRole, target_mutants

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def mutants():
    return {each.name: each for each in target_mutants()}


def test_each_counterexample_is_a_default_run_that_its_mutant_fails(mutants):
    assert case_names()
    for name in case_names():
        words = load_case(CASES / f"{name}.toml").heading.about.split()
        (mutant,) = (mutants[word] for word in words if word in mutants)
        roles = [role for role in ROLES if name in default_names([role])]

        assert roles, name
        for role in roles:
            assert MutatedRole(mutant, role).fails(plays_named([role], [name])[name]), name


def test_a_mutant_that_the_watch_does_not_name_has_the_very_same_run(mutants):
    some = [name for name in mutants if name.startswith("store:replicate:")]
    true = play_seed(2).player.network.sent

    differing = MutantWatch(map(mutants.get, some)).differing_in(partial(play_seed, 2), some)

    assert 0 < len(differing) < len(some)
    for mutant in (mutants[name] for name in some if name not in differing):
        with with_code(function_of(mutant), mutated_code(mutant)):
            assert play_seed(2).player.network.sent == true, mutant.name
