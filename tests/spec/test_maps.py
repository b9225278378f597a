"""Maps that are values."""

import copy
import random

import pytest

from malachi_model.spec.maps import WIDTH, Map


class Clumsy(int):
    """A number that shares its hash with many others."""

    __slots__ = ()

    def __hash__(self):
        return int(self) % 50 << 60


@pytest.mark.slow_except(every=3)
@pytest.mark.parametrize("key", [int, str, Clumsy])
@pytest.mark.parametrize("seed", range(3))
def test_persistent_map_matches_a_dict_under_random_changes(key, seed):
    """The same random deletes, updates and sets are applied to a map and a dict.

    Every hundredth version is kept, and must be intact at the end. It must also equal a map built
    in reverse order, and iterate in the same order unless hashes collide.
    """
    draw = random.Random(f"{key} {seed}")
    made, expected, earlier = Map(), {}, []
    for turn in range(1_500):
        span = 5 if turn % 500 < 50 else 400
        one, value = key(draw.randrange(span)), draw.randrange(9)
        if one in expected and draw.random() < (0.9 if turn > 1_000 else 0.4):
            made = made.delete(one)
            del expected[one]
        elif draw.random() < 0.1:
            changes = {key(draw.randrange(span)): turn for _ in range(draw.randrange(80))}
            made, expected = made.update(changes), expected | changes
        else:
            made, expected = made.set(one, value), expected | {one: value}
        assert (made.get(one), one in made, len(made)) == (
            expected.get(one),
            one in expected,
            len(expected),
        )
        if turn % 100 == 0:
            earlier.append((made, dict(expected)))

    assert max(len(each) for _, each in earlier) > WIDTH
    for one, entries in earlier:
        again = Map(reversed(entries.items()))
        assert dict(one) == dict(one.items()) == entries
        assert (one, hash(one)) == (again, hash(again))
        assert key is Clumsy or list(one) == list(again) == list(again.keys())
        assert list(one.values()) == [entries[each] for each in one]


def test_persistent_map_is_immutable_and_compares_by_value():
    one = Map({"a": (1,)}, b=2)

    assert one == Map([("b", 2), ("a", (1,))])
    assert one != Map(a=(1,))
    assert one != {"a": (1,), "b": 2}
    assert one.set("b", one["b"]) is one
    assert copy.deepcopy(one) == one
    assert repr(Map(a=1)) == "Map({'a': 1})"
    with pytest.raises(TypeError):
        one["a"] = 3
    with pytest.raises(KeyError):
        one["c"]
    with pytest.raises(KeyError):
        one.delete("c")
    with pytest.raises(TypeError, match="unhashable"):
        hash(Map(a=[]))


def test_a_mutation_keeps_the_original_map_and_is_unusable_once_finished():
    one = Map(a=1, b=2)

    with one.mutate() as changed:
        changed.set("c", 3)
        changed["a"] = 4
        assert changed.pop("b") == 2
        made = changed.finish()

    assert (dict(one), dict(made)) == ({"a": 1, "b": 2}, {"a": 4, "c": 3})
    with pytest.raises(ValueError, match="finished"):
        changed["a"] = 5
