"""The skeletons of adapters, which users fill in.

An adapter is the program through which the conformance suite calls a broker. A profile is a group
of calls. At the level "L3", the suite compares replies, outgoing requests and internal state.
"""

import json
import re
import runpy
import shutil
import subprocess
import tarfile
import tomllib
from pathlib import Path
from types import SimpleNamespace

import pytest

from malachi_model.checker.calls.operations import OPERATIONS
from malachi_model.checker.calls.wire_values import codec_of
from malachi_model.checker.commands.conform.small_commands import write_new_files
from malachi_model.checker.commands.main import run
from malachi_model.checker.conform import adapters
from malachi_model.checker.conform.frontend.scenarios.targeted import steps_of
from malachi_model.checker.conform.frontend.skeletons import SKELETONS
from malachi_model.checker.conform.transport.messages import Message
from malachi_model.checker.json_codecs.terms import to_json_line
from malachi_model.checker.support.exits import Exit
from malachi_model.reference import vnodes
from malachi_model.reference.releases import NEWEST
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import RangeId

PATIENT = ("--start-ms", "120000")
PACKAGES = {"node": "nodejs", "go": "golang-go", "elixir": "elixir", "python3": "python3"}


def changed(text: str, before: str, after: str) -> str:
    """Replace the only occurrence of `before` in the text."""
    assert text.count(before) == 1
    return text.replace(before, after)


def test_the_python_skeleton_writes_and_reads_each_kind_of_value(tmp_path: Path) -> None:
    write_new_files(SKELETONS["python"].texts(), tmp_path)
    skeleton = SimpleNamespace(**runpy.run_path(str(tmp_path / "adapter.py")))
    kind = tuple[Map[RangeId, bytes | None], frozenset[str], tuple[int, ...]]
    ours = Map({RangeId("t", 0): b"\xff", RangeId("t", 1): None}), frozenset("a"), (1, 2**60)
    keys = {("t", 0): b"\xff", ("t", 1): None}
    table = skeleton.Table({key: skeleton.maybe(value) for key, value in keys.items()})

    written = skeleton.write((table, frozenset("a"), [1, 2**60]))

    assert json.loads(written) == json.loads(to_json_line(codec_of(kind).encode(ours)))
    assert skeleton.read(written.encode()) == (keys, frozenset("a"), [1, 2**60])


REFUSING = {
    "python": ('return {"options": args}, OK', 'return None, error("invalid_argument")'),
    "javascript": (
        "[{ options: args }, OK]",
        '[undefined, { tag: "error", value: { tag: "invalid_argument", value: { "#tup": [] } } }]',
    ),
    "go": ("return b, nil", 'return nil, refuse("invalid_argument")'),
    "elixir-port": (
        '{%{options: args}, {:tag, "ok", {}}}',
        'args && {nil, {:tag, "error", {:tag, "invalid_argument", {}}}}',
    ),
}
"""How a skeleton opens a broker, and how it refuses to."""
(OPEN,) = steps_of(["open"])
OPTIONS = OPERATIONS["open"].encode({**OPEN.args, "view": vnodes.single()})
REFUSED = {"tag": "error", "value": {"tag": "invalid_argument", "value": {"#tup": []}}}


@pytest.mark.slow_except(every=4)
@pytest.mark.parametrize("language", REFUSING)
def test_a_skeleton_that_refuses_to_open_by_a_reply_shows_no_state_with_it(
    language: str, tmp_path: Path
) -> None:
    skeleton = SKELETONS[language]
    program, *arguments, name = skeleton.program
    if shutil.which(program) is None:
        pytest.skip(f"{program} is not installed: apt-get install {PACKAGES[program]}")
    write_new_files(skeleton.texts(), tmp_path)
    (tmp_path / name).write_text(changed(skeleton.text(), *REFUSING[language]), "utf-8")
    call = {"type": "call", "id": 1, "broker": "a", "op": "open", "args": OPTIONS, "now": 0}
    # `show` asks for the state with the reply, but there is no broker whose state could be sent.
    lines = [{**call, "show": True}, {"type": "bye"}]

    done = subprocess.run(
        [program, *arguments, name],
        cwd=tmp_path,
        input="".join(json.dumps(line) + "\n" for line in lines).encode(),
        check=True,
        capture_output=True,
        timeout=120,
    )

    assert json.loads(done.stdout) == {"type": "reply", "id": 1, "value": REFUSED}


TEXTS = {
    "every character that some language takes for the end of a line, or writes in its own way": (
        "".join(map(chr, range(128))) + "\x85\u2028\u2029\u00e9\U0001f600"
    ),
    "a line longer than the buffers of readers": "x" * 300_000,
}


@pytest.mark.long_except(every=3)
@pytest.mark.slow
@pytest.mark.parametrize("text", TEXTS.values(), ids=TEXTS)
@pytest.mark.parametrize("language", REFUSING)
def test_a_skeleton_reads_and_writes_arbitrary_text(
    language: str, text: str, tmp_path: Path
) -> None:
    """The text is sent as a topic's name and as the reason of a failure, and must come back intact.

    The skeleton passes the name on in a command to the control plane, and returns our answer to
    that command as its reply.
    """
    skeleton = SKELETONS[language]
    if shutil.which(skeleton.program[0]) is None:
        pytest.skip(f"apt-get install {PACKAGES[skeleton.program[0]]}")
    write_new_files(skeleton.texts(), tmp_path)
    call = {"type": "call", "broker": "a", "now": 0}
    reply = {"tag": "failed", "value": text}
    lines: list[Message] = [
        {**call, "id": 1, "op": "open", "args": OPTIONS},
        {**call, "id": 2, "op": "create_topic", "args": {"topic": text, "bits": 1}},
        {"type": "answer", "id": 1, "value": {"reply": reply, "view": {"tag": "keep"}}},
        {"type": "bye"},
    ]

    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": 0}
    with subprocess.Popen(skeleton.program, cwd=tmp_path, **pipes) as adapter:
        # As in a real run, text comes after a first answer: OTP 27 decodes what it reads earlier.
        adapter.stdin.write(to_json_line(lines[0]))
        adapter.stdout.readline()
        said, _ = adapter.communicate(b"".join(map(to_json_line, lines[1:])), timeout=300)

    assert adapter.returncode == 0
    effect, answer = map(json.loads, said.split(b"\n")[:-1])
    assert effect["args"]["command"]["value"]["topic"] == text
    assert answer["value"] == reply


@pytest.mark.slow_except(every=4)
@pytest.mark.parametrize("language", ["python", "javascript", "go", "elixir-port"])
def test_a_skeleton_speaks_the_protocol_before_anything_is_filled_in(
    language: str, tmp_path: Path, capsys: pytest.CaptureFixture[str], golden
) -> None:
    program, *arguments = SKELETONS[language].program
    if shutil.which(program) is None:
        pytest.skip(f"{program} is not installed: apt-get install {PACKAGES[program]}")

    written = run(["conform", "init", "--lang", language, str(tmp_path / "new")])
    adapter = tmp_path / "new" / arguments.pop()
    sources = SKELETONS[language].complete
    arguments = [str(adapter.with_name(word)) if word in sources else word for word in arguments]
    code = run(["conform", "smoke", *PATIENT, "--", program, *arguments, str(adapter)])

    assert (written, code) == (Exit.OK, Exit.OK)
    golden("conform smoke", capsys.readouterr().out)
    assert "FILL IN" in adapter.read_text()


def test_the_skeleton_in_go_can_be_written_into_a_module_of_the_user(tmp_path: Path) -> None:
    module = tmp_path / "go.mod"
    module.write_text("module mine\n")

    assert run(["conform", "init", "--lang", "go", str(tmp_path)]) == Exit.OK
    assert module.read_text() == "module mine\n"


def test_the_skeleton_in_go_is_laid_out_as_its_formatter_does() -> None:
    gofmt = shutil.which("gofmt")
    if gofmt is None:
        pytest.skip("go is not installed: apt-get install golang-go")
    sources = Path(adapters.__file__).parent.glob("*.go.txt")

    done = subprocess.run([gofmt, "-d", *sources], check=True, capture_output=True, timeout=60)

    assert done.stdout == b""


def go_declarations(text: str) -> dict[str, str]:
    """The top-level declarations of Go source, by their first lines."""
    found = re.findall(r"(?m)^(?:func|type|var|const) .*\n(?:[\t})].*\n|\w+:\n)*", text)
    return {" ".join(each.partition("\n")[0].split()): each for each in found}


@pytest.fixture(scope="module")
def filled_go_skeleton(tmp_path_factory) -> Path:
    """The skeleton with the logic of a whole port. With ALIAS set, its splits share a slice."""
    if shutil.which("go") is None:
        pytest.skip("go is not installed: apt-get install golang-go")
    folder, texts = tmp_path_factory.mktemp("go"), SKELETONS["go"].texts()
    with tarfile.open(Path(__file__).parents[2] / "data/released/78e80300/files.tgz") as archive:
        names = [name for name in archive.getnames() if re.search(r"(?<!_test)\.go$", name)]
        port = "".join(archive.extractfile(name).read().decode() for name in names)
    for head, declaration in go_declarations(texts["adapter.go"]).items():
        if head.startswith(("func Open", "func (v View) apply", "var calls")):
            texts["adapter.go"] = changed(texts["adapter.go"], declaration, "")
    given = go_declarations("".join(texts.values()))
    logic = "".join(text for head, text in go_declarations(port).items() if head not in given)
    for inlined, shipped in (
        (r'object\{"records".*Skip.wire\)\}', "p.wire()"),
        (r'object\{"records".*\}', "wireHistory(p)"),
        (r'object\{"placements".*\}', "wirePlan(plan)"),
        (r"func\(v any\) Segment \{.*?\}", "listed"),
        (
            r"middle, parents := .*",
            r'\g<0>; if os.Getenv("ALIAS") != "" { parents = append(r.Parents, c.Range) }',
        ),
    ):
        logic, count = re.subn(inlined, shipped, logic)
        assert count == 1
    texts["port.go"] = f'package main\nimport ("os"; "reflect"; "regexp"; "sort")\n{logic}'
    write_new_files(texts, folder)
    subprocess.run(["go", "build", "-o", "frontend", *texts], cwd=folder, check=True)
    return folder / "frontend"


@pytest.mark.slow
@pytest.mark.parametrize("only", ["walk-selected-*-1", pytest.param("*", marks=pytest.mark.long)])
def test_a_whole_port_passes_on_the_types_and_the_codec_of_the_skeleton(filled_go_skeleton, only):
    assert run(["conform", "run", "--only", only, "--", str(filled_go_skeleton)]) == Exit.OK


@pytest.mark.slow
@pytest.mark.parametrize("level", ["L1", "L3"])
def test_siblings_that_share_a_slice_of_ancestors_fail(filled_go_skeleton, level, capsys):
    options = ["-x", "--no-shrink", "--level", level, "--only", "walk-selected-shared-state-*"]

    code = run(["conform", "run", *options, "--", "env", "ALIAS=1", str(filled_go_skeleton)])

    assert code == Exit.BROKEN
    assert "state.view.ranges" in capsys.readouterr().out


def test_init_for_elixir_writes_the_adapter_of_a_checkout(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """It is a small binding with nothing to fill in, and finds the compiled modules itself."""
    code = run(["conform", "init", "--lang", "elixir", str(tmp_path)])

    assert code == Exit.OK
    assert f"conform run --config {tmp_path}/malachi-conform.toml\n" in capsys.readouterr().out
    binding = (tmp_path / "adapter.exs").read_text("utf-8")
    assert f'use Conform.Runtime, written_for: "{NEWEST.version[1:]}"' in binding
    assert len(binding.splitlines()) <= 300
    text = (tmp_path / "malachi-conform.toml").read_text("utf-8")
    settings = tomllib.loads(text)
    assert "FILL IN" not in text
    assert settings["program"] == list(SKELETONS["elixir"].program)


def test_init_writes_a_deleted_binding_anew_and_keeps_the_configuration(tmp_path):
    (tmp_path / "malachi-conform.toml").write_text("runs = 7\n")
    init = ["conform", "init", "--lang", "elixir", str(tmp_path)]

    assert (run(init), run(init)) == (Exit.OK, Exit.USAGE)
    assert (tmp_path / "adapter.exs").read_text("utf-8") == SKELETONS["elixir"].text()
    assert (tmp_path / "malachi-conform.toml").read_text() == "runs = 7\n"


@pytest.mark.parametrize(
    ("name", "language"),
    [("node", "javascript"), ("Node.js", "javascript"), ("Python", "python"), ("golang", "go")],
)
def test_init_knows_a_language_by_its_other_names(name, language, tmp_path):
    code = run(["conform", "init", "--lang", name, str(tmp_path)])

    assert code == Exit.OK
    assert (tmp_path / SKELETONS[language].file).read_text("utf-8") == SKELETONS[language].text()


def test_init_writes_over_nothing_and_knows_its_languages(tmp_path: Path) -> None:
    first = run(["conform", "init", "--lang", "python", str(tmp_path)])

    assert first == Exit.OK
    assert run(["conform", "init", "--lang", "python", str(tmp_path)]) == Exit.USAGE
    assert run(["conform", "init", "--lang", "cobol", str(tmp_path / "x")]) == Exit.USAGE
