"""Invalid topic names, policy names and keyspace sizes are refused, whatever their type."""

import pytest

from malachi_model.reference.hashing import Atom, phash2
from malachi_model.reference.naming import is_keyspace_bits, is_policy_name, is_topic_name


@pytest.mark.parametrize("name", [None, 5, b"t", ("t",), "", ".", "..", "a b", "t\n"])
def test_an_invalid_topic_name_is_refused_without_an_exception(name: object) -> None:
    """[RNG-6] This includes values that are not strings."""
    assert not is_topic_name(name)


@pytest.mark.parametrize("bits", [None, 0, 33, 1.5, "4", True])
def test_an_invalid_keyspace_size_is_refused_without_an_exception(bits: object) -> None:
    """[RNG-7] The number of bits must be an integer from 1 to 32."""
    assert not is_keyspace_bits(bits)


@pytest.mark.parametrize("name", [5, b"fast", "", ("fast",)])
def test_an_invalid_policy_name_is_refused_without_an_exception(name: object) -> None:
    """[RNG-27] This includes values that are not strings."""
    assert not is_policy_name(name)


def test_an_atom_of_any_letters_has_a_hash() -> None:
    """[PLC-21] A letter beyond Latin-1 is hashed as its UTF-8 bytes, here 0xD0 and 0x96."""
    assert phash2(Atom("Ж")) == phash2(Atom("\u00d0\u0096"))
    assert phash2(Atom("é")) != phash2(Atom("e"))
