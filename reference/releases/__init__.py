"""The releases of Malachi that we model: their `listing`, and a folder with the changes of each.

The recorded rules have no `__init__.py`. So it must define nothing itself.
"""

from malachi_model.reference.releases.listing import (
    NAMED,
    NEWEST,
    OLDEST,
    RELEASES,
    Release,
    release_for,
    release_named,
)

__all__ = ["NAMED", "NEWEST", "OLDEST", "RELEASES", "Release", "release_for", "release_named"]
