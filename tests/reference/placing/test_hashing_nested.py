"""The portable hash inside of tuples, and at its edges, against numbers from Erlang/OTP 25."""

import pytest

from malachi_model.reference.hashing import Atom, EmptyList, Term, phash2

HASH_RANGE = 1 << 32

TUPLES: list[tuple[Term, int]] = [
    ((None,), 4144250807),
    ((b"t", None), 381803195),
    ((b"t", None, b"u"), 1168061357),
    ((EmptyList(),), 1775079505),
    ((b"t", EmptyList()), 880804642),
    ((b"t", EmptyList(), 7), 2717856072),
    ((b"t", Atom("p"), Atom("q")), 1401088569),
    ((Atom("p"), b"t"), 3234588614),
    ((b"t", ()), 2128704623),
    (((), b"t"), 685505164),
    ((b"t", (1, (2,))), 2272751507),
    ((b"",), 682464809),
    ((b"t", b"", 1), 4241040357),
]
"""Tuples and their hashes. Each element is mixed into the hash of the elements before it."""
NUMBERS: list[tuple[int, int]] = [
    (0, 1286990002),
    (1, 1055937920),
    (-1, 2583481138),
    ((1 << 27) - 1, 2687889866),
    (1 << 27, 97335489),
    (-(1 << 27), 679185984),
    (-(1 << 27) - 1, 3089792039),
    ((1 << 32) - 1, 622754136),
    (1 << 32, 622742884),
    (-(1 << 32) - 1, 961773970),
    ((1 << 64) - 1, 577602244),
    (1 << 64, 3931028492),
    (-(1 << 64), 1707290991),
    ((1 << 128) + 1, 3546337503),
]
"""Each n with the hash of (b"t", n), around the sizes at which Erlang's encoding changes."""
BLOCKS = [(11, 654843389), (12, 2182395667), (13, 2188739600), (26, 601610322)]
"""Pairs of (length in bytes, hash). The hash consumes bytes in blocks of twelve."""
NAMES = [("\x7f", 127), ("\x80", 128), ("\xfe", 254), ("\xff", 255), ("\u0100", 3264)]
"""Atoms of one character with their hashes, around the ends of ASCII and of Latin-1."""


@pytest.mark.parametrize(("term", "recorded"), TUPLES)
def test_a_term_in_a_tuple_hashes_as_erlang_hashes_it(term: Term, recorded: int) -> None:
    """[PLC-21] Replicas are placed by the hash of a tuple."""
    assert phash2(term, HASH_RANGE) == recorded


@pytest.mark.parametrize(("number", "recorded"), NUMBERS)
def test_a_number_in_a_tuple_hashes_as_erlang_hashes_it(number: int, recorded: int) -> None:
    """[PLC-21] A segment's sequence is a number in the tuple that places it."""
    assert phash2((b"t", number), HASH_RANGE) == recorded


@pytest.mark.parametrize(
    ("number", "recorded"),
    [
        (1 << 27, 2562491755),
        (-(1 << 27) - 1, 1418916782),
        (1 << 64, 2519041713),
        (-(1 << 64) - 1, 1695687848),
    ],
)
def test_a_large_number_alone_hashes_as_erlang_hashes_it(number: int, recorded: int) -> None:
    """[PLC-21] These lie just beyond 28 bits with a sign, and just beyond one 64-bit word."""
    assert phash2(number, HASH_RANGE) == recorded


@pytest.mark.parametrize(("length", "recorded"), BLOCKS)
def test_bytes_in_a_tuple_hash_as_erlang_hashes_them(length: int, recorded: int) -> None:
    """[PLC-21] The hash of the earlier elements is the seed for hashing the bytes."""
    letters = bytes(range(ord("a"), ord("a") + length))

    assert phash2((b"t", letters), HASH_RANGE) == recorded


@pytest.mark.parametrize(("name", "recorded"), NAMES)
def test_a_character_of_a_name_counts_as_one_byte_up_to_the_last_latin_one(
    name: str, recorded: int
) -> None:
    """[PLC-21] Later characters count as the bytes of their UTF-8."""
    assert phash2(Atom(name), HASH_RANGE) == recorded
