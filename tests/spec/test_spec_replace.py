"""`spec.values.replace` does what the one of the standard library does."""

import dataclasses
from dataclasses import dataclass, field
from random import Random

import pytest

from malachi_model.reference import frontend, store
from malachi_model.spec import commands, replies, truth, vocabulary
from malachi_model.spec.values import replace


@dataclass(frozen=True, slots=True)
class _Plain:
    number: int


@dataclass(frozen=True, slots=True)
class _Child(_Plain):
    other: int = 7


@dataclass(frozen=True, slots=True)
class _Derived:
    number: int
    double: int = 0

    def __post_init__(self):
        object.__setattr__(self, "double", 2 * self.number)


@dataclass(frozen=True, slots=True)
class _Rounded:
    number: int

    def __init__(self, number):
        object.__setattr__(self, "number", number // 2 * 2)


@dataclass(frozen=True, slots=True)
class _Hidden:
    number: int
    notes: tuple = field(init=False, default=())


@dataclass
class _Loose:
    number: int


def test_every_value_of_the_specification_is_replaced_as_by_the_library():
    """Each dataclass is filled with random values five times, and about half of its fields are
    replaced.
    """
    random = Random(1)
    modules = (frontend, store, commands, replies, truth, vocabulary)
    classes = [each for one in modules for each in vars(one).values() if isinstance(each, type)]
    kinds = list(filter(dataclasses.is_dataclass, classes))
    assert len(kinds) > 50
    for kind in kinds * 5:
        given = {each.name: random.random() for each in dataclasses.fields(kind)}
        changes = {name: random.choice([None, 1]) for name in given if random.random() < 0.5}
        old = kind(**given)
        new, expected = replace(old, **changes), dataclasses.replace(old, **changes)
        assert (type(new), new, hash(new)) == (kind, expected, hash(expected))
        assert old == kind(**given)


@pytest.mark.parametrize("kind", [_Child, _Derived, _Rounded, _Hidden, _Loose])
def test_a_class_that_does_more_than_store_its_fields_still_does_it(kind):
    assert replace(kind(2), number=5) == kind(5)


def test_a_copy_is_frozen():
    with pytest.raises(dataclasses.FrozenInstanceError):
        replace(_Plain(1), number=2).number = 3


@pytest.mark.parametrize("value", [_Plain(1), _Plain, (1,)])
def test_replacing_an_unknown_field_raises(value):
    with pytest.raises(TypeError):
        replace(value, missing=2)
