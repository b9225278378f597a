"""How the variables of a state are packed into the bits of a row of 64-bit words."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from malachi_model.checker.search.compiled.layout import BitLayout, layout_for

COUNTS = st.lists(st.integers(min_value=1, max_value=5000), min_size=1, max_size=40)


def fields(layout: BitLayout) -> list[tuple[int, range]]:
    """Return the word and the bits of each variable."""
    return [
        (word, range(shift, shift + width))
        for word, shift, width in zip(layout.word, layout.shift, layout.width, strict=True)
    ]


@pytest.mark.slow
@given(COUNTS)
def test_no_two_variables_share_a_bit_and_the_highest_bit_is_reserved(counts: list[int]) -> None:
    layout = layout_for(counts)

    taken = [(word, bit) for word, bits in fields(layout) for bit in bits]

    assert len(taken) == len(set(taken))
    assert (0, 63) not in taken
    assert all(0 <= word < layout.words and 0 <= bit < 64 for word, bit in taken)
    assert layout.has_room_for(counts)


@pytest.mark.slow
@given(COUNTS, st.randoms(use_true_random=False))
def test_a_row_gives_back_the_ids_it_was_made_of(counts: list[int], random: st.DataObject) -> None:
    """`counts` has each variable's number of values. A row's top bit marks it as present."""
    layout = layout_for(counts)
    ids = tuple(random.randrange(count) for count in counts)
    variables = range(len(counts))

    row = layout.pack_state(ids)

    assert layout.unpack_ids(variables, row) == ids
    assert layout.unpack_ids(variables, layout.pack_ids(variables, ids)) == ids
    assert row[0] >> 63 == 1
    assert all(0 <= word < 1 << 64 for word in row)


def test_a_layout_holds_as_many_ids_as_its_fields_have_room_for() -> None:
    # One word holds two variables: 2 bits at shift 0, and 3 bits at shift 2.
    layout = BitLayout(1, (0, 0), (0, 2), (2, 3))

    assert layout.has_room_for([4, 8])
    assert not layout.has_room_for([5, 8])
    assert layout.mask([1]) == [0b11100]


@pytest.mark.parametrize(("variables", "words"), [(56, 1), (57, 2), (120, 2), (121, 3)])
def test_a_row_has_no_more_words_than_its_variables_need(variables: int, words: int) -> None:
    # Each variable takes one bit. The first word has 56 bits for variables, and each other has 64.
    assert layout_for([2] * variables).words == words
