"""Each seeded defect is caught without the small models, or is listed with the reason."""

import pytest

from malachi_model.checker.model.malachi.defects.defects import DEFECTS_BY_NAME
from malachi_model.checker.model.malachi.defects.seeding import script_with_defect
from malachi_model.checker.model.scopes.defect_hosts import host_of, why_unhosted
from malachi_model.checker.search.explore import search

HOSTS = {name: host for name, defect in DEFECTS_BY_NAME.items() if (host := host_of(defect))}


def test_a_defect_has_either_a_host_or_a_reason():
    unhosted = {name for name, defect in DEFECTS_BY_NAME.items() if why_unhosted(defect)}

    assert unhosted == DEFECTS_BY_NAME.keys() - HOSTS.keys()


@pytest.mark.long_except(every=3)
@pytest.mark.slow_except(every=20)
@pytest.mark.parametrize("name", HOSTS)
def test_a_defect_is_caught_in_its_host(name):
    assert search(script_with_defect(HOSTS[name], DEFECTS_BY_NAME[name].changes)).trace is not None


@pytest.mark.slow
@pytest.mark.parametrize("host", sorted({*HOSTS.values()}))
def test_a_host_holds_without_a_defect(host):
    assert search(script_with_defect(host, {})).trace is None
