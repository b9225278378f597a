"""The script of the cluster model that catches each seeded defect: see `defect_hosts.toml`.

A defect's own scope is usually one of the small models, in which saved cases replay it.
"""

from collections.abc import Mapping
from functools import cache

from malachi_model.checker.model.malachi.defects.seeding import Defect
from malachi_model.checker.model.malachi.scopes.naming import is_scripted
from malachi_model.checker.model.scopes.defect_harms import scopes_with_harm
from malachi_model.checker.support.inputs import shipped_toml


@cache
def _entries() -> Mapping[str, Mapping[str, str]]:
    return shipped_toml("malachi_model.checker.model.scopes", "defect_hosts.toml")


def host_of(defect: Defect) -> str | None:
    """Return the name of a script in which a defect violates some invariant, or None."""
    if is_scripted(defect.scope):
        return defect.scope
    return _entries()["hosts"].get(defect.name) or next(iter(scopes_with_harm(defect)), None)


def why_unhosted(defect: Defect) -> str:
    """Return the reason why no script catches a defect, or an empty string."""
    return _entries()["unhosted"].get(defect.name, "")
