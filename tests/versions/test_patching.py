"""What a rule returns depends on whether it is patched now, and never on what ran earlier."""

import inspect
import weakref
from contextlib import nullcontext
from itertools import product

import pytest

from malachi_model.checker.invariants.projection import IdentityCached
from malachi_model.checker.json_codecs.wire_codecs import Memoized
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.search.explore import search
from malachi_model.checker.versions.edits import Edit, OldVersion, old_functions
from malachi_model.checker.versions.patching import Patch, code_patches, patched
from malachi_model.extensions.tools.mutants.patches import mutated
from malachi_model.reference import hashing, store

WRONG = "def phash2(*_):\n    return -1\n"


def as_other_code():
    return patched(code_patches({inspect.unwrap(hashing.phash2): (lambda *_: -1).__code__}))


def as_a_mutant():
    return mutated("hashing", compile(WRONG, "<mutant>", "exec"))


def as_the_code_before_an_edit():
    old = OldVersion("the old rules", "then", lambda _: WRONG)
    return old_functions([Edit("phash2", "reference/hashing.py", 1, old)])


def position(key):
    """Call a function of the reference that caches what it got from `phash2`."""
    return hashing.position_of(key, 16)


@pytest.mark.parametrize("cached", [lambda same: same, Memoized, IdentityCached])
@pytest.mark.parametrize("patch", [as_other_code, as_a_mutant, as_the_code_before_an_edit])
def test_patched_and_unpatched_calls_give_their_own_results_in_any_order(patch, cached):
    """Each `patch` is one of the checker's ways to replace code, and makes the hash `phash2` return
    -1.

    No cache may carry a result into the patch or out of it.
    """
    call, right = cached(position), position(b"key")

    for order in product([False, True], repeat=2):
        for is_patched in order:
            with patch() if is_patched else nullcontext():
                assert call(b"key") == (-1 if is_patched else right), order


@pytest.mark.slow
def test_a_model_that_was_searched_before_runs_the_patched_rule():
    """The first search fills the model's caches.

    The second must still call the spy that replaces the code of `store.append`. The spy runs with
    the store's globals, so it gets its list and a copy of the real function as keyword defaults.
    """
    model, appended = scope_named("client-roll").build(), []
    append = store.append
    real = type(append)(append.__code__, vars(store), argdefs=append.__defaults__)

    def spy(*arguments, _real=real, _calls=appended):
        _calls.append(arguments)
        return _real(*arguments)

    search(model, max_states=20)
    with patched(Patch(append, it, getattr(spy, it)) for it in ("__code__", "__kwdefaults__")):
        search(model, max_states=20)

    assert appended


def test_a_patch_that_cannot_be_applied_undoes_the_earlier_ones():
    """The second patch fails because a string is no code object."""
    patches = [Patch(hashing, "ADDED", 1), Patch(position, "__code__", "no code")]

    with pytest.raises(TypeError), patched(patches):
        pass

    assert not hasattr(hashing, "ADDED")


def test_the_registry_keeps_no_cache_alive():
    """Every `Memoized` registers itself, so that a patch can clear it.

    It must still be freed when unused.
    """
    registered = weakref.ref(Memoized(position))

    assert registered() is None
