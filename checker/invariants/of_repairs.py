"""The invariants of the repairs. `model/malachi/cluster/monitors.py` checks them."""

from collections.abc import Mapping

from malachi_model.spec.laws import repairs
from malachi_model.spec.premises import Judgement, laws_read

OF_REPAIRS: Mapping[str, Judgement] = {
    name: each for name, each in laws_read().items() if each.__module__ == repairs.__name__
}
"""The invariants of the repairs, by name."""
