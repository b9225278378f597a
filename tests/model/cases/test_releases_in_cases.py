"""A case is played with the release of Malachi that it was saved with."""

import pytest

from malachi_model.checker.json_codecs.terms import MalformedError
from malachi_model.checker.model.cases.case_files import case_to_toml, parse
from malachi_model.reference.releases import NEWEST

BUDGET = "machine:produce=1,callers="


def case_of(scope, release=None):
    line = "" if release is None else f'release = "{release}"'
    table = f'[world]\nscope = "{scope}"\n{line}'
    return parse(f'format = "malachi-case/1"\nname = "x"\n{table}\n[[steps]]\nstep = "f1 produce"')


@pytest.mark.parametrize(
    ("scope", "release", "played"),
    [
        (f"{BUDGET}today", None, f"{BUDGET}v0.28.3"),
        (f"{BUDGET}today", "v0.28.3", f"{BUDGET}v0.28.3"),
        (f"{BUDGET}today", NEWEST.version, f"{BUDGET}today"),
        (f"{BUDGET}v0.30.0", None, f"{BUDGET}v0.30.0"),
        ("client-today-outage:faults=1", None, "client-today-outage:callers=v0.28.3,faults=1"),
        ("run:callers=today,steps=1: f1 rolls", None, "run:callers=v0.28.3,steps=1: f1 rolls"),
        ("machine:produce=1", None, "machine:produce=1"),
    ],
)
def test_a_case_keeps_its_release_when_it_is_read_and_saved_again(scope, release, played):
    case = case_of(scope, release)

    assert case.setup.scope == played
    assert bool(case.migrations) == (played != scope)
    assert parse(case_to_toml(case)).setup.scope == played


@pytest.mark.parametrize(
    ("scope", "release"),
    [(f"{BUDGET}today", "v9.0.0"), (f"{BUDGET}v0.28.3", "v0.30.0"), ("machine-roll", "v0.30.0")],
)
def test_a_release_that_is_unknown_or_not_that_of_the_scope_is_refused(scope, release):
    with pytest.raises(MalformedError, match="release"):
        case_of(scope, release)
