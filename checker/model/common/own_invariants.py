"""The invariants in `spec/own_invariants.py`.

That file must not import this module, even indirectly: it would be read while it is still empty.
"""

from malachi_model.checker.model.common.own_file import OwnFile
from malachi_model.spec import own_invariants

OWN = OwnFile(own_invariants)
