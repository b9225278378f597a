"""An input file is read alike with any byte order mark, encoding, line ending or blank space."""

import json
import tomllib
from contextlib import nullcontext, suppress
from pathlib import Path
from typing import Any

import pytest
from hypothesis import HealthCheck, example, given, settings
from hypothesis import strategies as st

from malachi_model.checker.support.inputs import (
    CHUNK,
    STRICT,
    WHOLE,
    UnreadableError,
    decode_text,
    parse_line,
    parse_strictly,
    parse_toml,
    read_batches,
    read_json_lines,
    read_lines,
    read_python,
    read_text,
    read_toml,
)

SPELLINGS = {
    "plain": lambda text: text.encode(),
    "byte order mark": lambda text: text.encode("utf-8-sig"),
    "as Windows PowerShell writes it": lambda text: text.replace("\n", "\r\n").encode("utf-16"),
    "UTF-16, big end first": lambda text: ("\ufeff" + text).encode("utf-16-be"),
    "UTF-16 without a mark": lambda text: text.encode("utf-16-le"),
    "Windows": lambda text: text.replace("\n", "\r\n").encode("utf-8-sig"),
    "old Macintosh": lambda text: text.replace("\n", "\r").encode(),
    "blank lines": lambda text: text.replace("\n", "\n\n \t\n").encode() + b"\n\n",
    "no last line end": lambda text: text.removesuffix("\n").encode(),
}
SEPARATORS = [(",", ":"), (", ", ": "), (" ,\t", " : ")]

numbers = st.integers(-(1 << 130), 1 << 130)
values = st.recursive(
    st.none() | st.booleans() | numbers | st.text(max_size=9),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=4), inner),
    max_leaves=6,
)
objects = st.dictionaries(st.text(max_size=4), values, min_size=1, max_size=3)
anywhere = settings(
    max_examples=40, derandomize=True, suppress_health_check=[HealthCheck.function_scoped_fixture]
)


def put(folder: Path, content: bytes) -> Path:
    """A file with this content."""
    path = folder / "file"
    path.write_bytes(content)
    return path


@pytest.mark.long_except(every=3)
@pytest.mark.slow
@pytest.mark.parametrize("spelling", SPELLINGS)
@anywhere
@given(
    lines=st.lists(objects, min_size=1, max_size=4),
    separators=st.sampled_from(SEPARATORS),
    is_ascii=st.booleans(),
    decoder=st.sampled_from([WHOLE, STRICT]),
)
def test_json_lines_say_the_same_in_every_spelling(
    tmp_path: Path, lines: list, separators: tuple, is_ascii: bool, decoder: Any, spelling: str
) -> None:
    written = [json.dumps(one, ensure_ascii=is_ascii, separators=separators) for one in lines]
    path = put(tmp_path, SPELLINGS[spelling]("".join(f"{line}\n" for line in written)))

    found = list(read_json_lines(path, decoder))

    assert [value for _, value, _ in found] == lines
    step = 3 if spelling == "blank lines" else 1
    assert [number for number, _, _ in found] == [1 + step * at for at in range(len(lines))]


@pytest.mark.parametrize("spelling", SPELLINGS)
def test_toml_says_the_same_in_every_spelling(tmp_path: Path, spelling: str) -> None:
    text = '# Grüße\nname = "é"\n\n[[steps]]\nlines = ["a",\n"b"]\nn = 1\n'

    assert read_toml(put(tmp_path, SPELLINGS[spelling](text))) == tomllib.loads(text)


@pytest.mark.parametrize("spelling", SPELLINGS)
def test_a_file_of_many_blocks_is_read_whole(tmp_path: Path, spelling: str) -> None:
    lines = [{"n": n, "text": "ä" * 300} for n in range(CHUNK // 100)]
    text = "".join(json.dumps(line, ensure_ascii=False) + "\n" for line in lines)

    found = read_json_lines(put(tmp_path, SPELLINGS[spelling](text)))

    assert [value for _, value, _ in found] == lines


@anywhere
@given(line=st.text(alphabet='{}[]":,\\u0123456789.eE- atrufalsn\n\t', max_size=30))
@example(line='{"a":1,"a":2}')
@example(line='{"a":1,"a":"\\u0022:"}')
@example(line='{"a":{"b":1 , "b" :1}}')
@example(line="[18446744073709551616, 1e400, -0, 1.0]")
@example(line='{"a":NaN}')
@example(line='{"digest":"0E1e", "a":[ -1e16]}')
@example(line="[1,1.5e16]")
@example(line="1e16")
@example(line='{"a": 2.50, "b": 10.05, "c": "1.0"}')
@pytest.mark.parametrize("decoder", [WHOLE, STRICT], ids=["whole", "strict"])
def test_the_fast_json_parser_agrees_with_the_strict_one(
    line: str, decoder: json.JSONDecoder
) -> None:
    results = []
    for read in (parse_line, parse_strictly):
        try:
            results.append(json.dumps(read(line.encode(), decoder)))
        except UnreadableError as error:
            results.append(str(error))

    assert results[0] == results[1]


@pytest.mark.parametrize(
    ("content", "line"),
    [
        (b'{"a":1}\n\n{"a":\n', 3),
        (b'{"a":1}\n{"a":1', 2),
        (b'{"a":1}\n{"a":"\xe4"}\n', 2),
        (b'{"a":1}\n' + b"[" * 99 + b"]" * 99, 2),
        (b'{"a":1}\n' + b" " * 200, 2),
        ('{"a":1}\n'.encode("utf-16")[:-1], 1),
    ],
)
def test_what_is_no_json_is_named_with_its_line(
    tmp_path: Path, content: bytes, line: int, golden
) -> None:
    with pytest.raises(UnreadableError) as error:
        list(read_json_lines(put(tmp_path, content), longest=198))

    assert error.value.line == line
    golden("judge", error.value)


@pytest.mark.parametrize(
    "content",
    [
        b"a = 1\nb = ]\n",
        b"a = [\n",
        b'a = 1\r\nb = "\xe4"\r\n',
        b"a = " + b"9" * 5000,
    ],
)
def test_what_is_no_toml_is_named_with_its_line(tmp_path: Path, content: bytes, golden) -> None:
    path = put(tmp_path, content)

    with pytest.raises(UnreadableError) as error:
        read_toml(path)

    golden("judge", error.value.with_location(path), path)


@anywhere
@given(lines=st.lists(st.text("ab ", max_size=12), max_size=30), size=st.integers(2, 64))
@example(lines=["a", "b", "a" * 11, "b"], size=64)
def test_batches_hold_each_line_once_up_to_one_that_is_too_long(tmp_path, lines, size):
    path, read = put(tmp_path, "\n".join(lines).encode()), []
    numbered = list(enumerate(path.read_bytes().splitlines(keepends=True), 1))
    too_long = next((number for number, line in numbered if len(line) > 10), len(numbered) + 1)

    with (
        pytest.raises(UnreadableError, match="longer")
        if too_long <= len(numbered)
        else nullcontext()
    ):
        for batch in read_batches(path, 10, size):
            read += batch

    assert read == [each for each in numbered[: too_long - 1] if each[1].strip()]


@pytest.mark.parametrize("good", [0, 3, CHUNK // 5])
def test_damaged_utf_16_is_read_up_to_its_line(tmp_path, good, golden):
    before = ("text\r\n" * good + "a").encode("utf-16")
    path, read = put(tmp_path, before + b"\0\xdc" + "b\r\n".encode("utf-16-le")), []

    with golden.raises("judge", UnreadableError, "UTF-16") as error:
        read.extend(read_lines(path))

    assert (read, error.value.line) == (list(enumerate([b"text\n"] * good, 1)), good + 1)


def test_what_is_not_there_is_named(tmp_path: Path, golden) -> None:
    for read in (read_text, lambda path: list(read_lines(path))):
        with golden.raises("judge", UnreadableError):
            read(tmp_path / "none")


@anywhere
@given(content=st.binary(max_size=40))
def test_any_bytes_are_read_or_refused(tmp_path: Path, content: bytes) -> None:
    path = put(tmp_path, content)

    for read in (read_toml, lambda path: list(read_json_lines(path))):
        with suppress(UnreadableError):
            read(path)


def test_a_number_that_ends_in_a_point_and_a_zero_is_whole() -> None:
    numbers = parse_line(b"[1.0, 1e3, -0.0, 1.5, 1e300, 7]")

    assert json.dumps(numbers) == "[1, 1000, 0, 1.5, 1e+300, 7]"


@pytest.mark.parametrize(
    ("line", "name"),
    [
        ("b\u00a0= 2", "no-break space"),
        ("b =\u00a02", "no-break space"),
        ("b = 2\u200b", "zero width space"),
        ("b = \u201ctwo\u201d", "left double quotation mark"),
    ],
)
def test_a_character_that_only_looks_like_toml_is_named(line, name):
    with pytest.raises(UnreadableError, match=name) as raised:
        parse_toml(f"a = 1\n{line}\n")

    assert raised.value.line == 2


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le"])
def test_python_in_utf_16_is_refused_with_the_cause(tmp_path, encoding):
    with pytest.raises(UnreadableError, match="UTF-16: save the file as UTF-8"):
        read_python(put(tmp_path, "limit = 1\n".encode(encoding)))


def test_a_text_that_ends_too_early_is_named() -> None:
    with pytest.raises(UnreadableError, match="not TOML"):
        parse_toml('a = "')


@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-16", "utf-16-be"])
def test_a_wrong_byte_is_reported_with_its_line(encoding, end):
    """In UTF-16, U+010A has the byte of a line feed."""
    with pytest.raises(UnreadableError) as raised:
        decode_text(f"a\u010a{end}b{end}c".encode(encoding) + b"\xdc\xdc")

    assert raised.value.line == 3
