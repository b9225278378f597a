"""Revision 1 of the target protocol is played as its release played it."""

import json
import tarfile
from dataclasses import fields
from hashlib import sha256

import pytest
from jsonschema import Draft202012Validator

from malachi_model.checker.commands.main import run
from malachi_model.checker.model.defects.target.catalogue import TARGET_DEFECTS, target_defect_named
from malachi_model.checker.model.network.codecs import (
    BRIEF_OF,
    WIRE_OF,
    Codecs,
    Step,
    alternatives,
    target_schema,
)
from malachi_model.checker.model.network.nodes import Layout
from malachi_model.checker.model.network.revisions import has_field
from malachi_model.checker.model.network.transport import Network
from malachi_model.checker.model.revision1.defects import FIRST_DEFECTS, defect_roles_in
from malachi_model.checker.model.revision1.roles import roles_in
from malachi_model.checker.support.exits import Exit
from malachi_model.reference.target.messages import Message
from malachi_model.reference.target.values import Settings
from tests.support.releases import DATA, released

RELEASE = "0434f99f"


def released_file(name):
    with tarfile.open(DATA / RELEASE / "files.tgz") as archive:
        (member,) = (each for each in archive if each.name.removeprefix("./") == name)
        return archive.extractfile(member).read().decode()


def hash_of_what_is_sent(recorded, seen):
    """Play the steps of a run. Note in `seen` one message of each kind that it sends."""
    defect, codec = recorded["defect"], WIRE_OF[1].of(Message)
    roles = defect_roles_in(1, target_defect_named(defect)) if defect else roles_in(1)
    network = Network(BRIEF_OF[1].of(Layout).decode(recorded["layout"], "layout"), roles)
    digest = sha256()
    for written in recorded["steps"]:
        action = BRIEF_OF[1].of(Step).decode(written, "step")
        if not network.is_possible(action):
            return None
        sent = network.do(action).sent
        digest.update(json.dumps([[it.id.to, codec.encode(it.message)] for it in sent]).encode())
        for _, message in sent:
            seen[type(message)] = message
            # The codec would hide a value in a field of revision 2.
            for field in fields(message):
                is_old = has_field(1, type(message), field.name)
                assert is_old or getattr(message, field.name) == field.default
    return digest.hexdigest()


@pytest.mark.slow
def test_the_roles_and_defects_of_revision_1_send_what_the_release_sent():
    """The release played these runs, random ones and that of each defect, and wrote the hashes."""
    runs, seen = released(RELEASE, "target-runs"), {}

    other = [name for name, it in runs.items() if hash_of_what_is_sent(it, seen) != it["sent"]]

    assert other == [], "keep the old form of what you changed in checker/model/revision1"
    assert set(seen) == set(alternatives(Message, 1))
    latest = Draft202012Validator(target_schema())
    for message in seen.values():
        latest.validate(WIRE_OF[1].of(Message).encode(message))


def shape(schema):
    """Return a schema without its prose, and with its alternatives in one order."""
    if isinstance(schema, dict):
        return {key: shape(each) for key, each in schema.items() if key != "description"}
    return sorted(map(shape, schema), key=json.dumps) if isinstance(schema, list) else schema


def test_revision_1_has_exactly_the_released_messages_and_fields():
    then, codecs = json.loads(released_file("role.schema.json"))["$defs"], Codecs(revision=1)
    codecs.of(Message)
    codecs.of(Settings)

    def outline(schema):
        return sorted(schema["properties"]) if "properties" in schema else shape(schema)

    assert codecs.book.keys() <= then.keys()
    for name, schema in codecs.book.items():
        assert outline(schema) == outline(then[name]), name


def case_with(folder, old, new):
    text = released_file("one-record.toml")
    assert old in text
    (folder / "case.toml").write_text(text.replace(old, new, 1), "utf-8")
    return str(folder / "case.toml")


@pytest.mark.parametrize("line", ["", "revision = 1"])
def test_a_case_that_names_no_revision_is_of_the_first(line, tmp_path):
    assert run(["run", case_with(tmp_path, "[target]", f"[target]\n{line}")]) == Exit.OK


@pytest.mark.parametrize(
    ("old", "new", "said"),
    [
        ("[target]", "[target]\nrevision = 2", "in flight: v1 -> b1: Probe #1"),
        ("[target]", "[target]\nrevision = 3\nmore = 1", "revision 3 of the target protocol is"),
        ("[target]", "[target]\nrevision = 0", "this release has 1 and 2"),
        ("[target]", "[target]\nrevision = true", "revision must be the integer 1 or 2"),
        ("[target]", '[target]\nrevision = "2"', "revision must be the integer 1 or 2"),
        ("[target]", '[target]\nnewcomers = [{broker = "b2", id = 0}]', "name revision 2"),
        ("replicas = 1", "replicas = 1\ngrace = 2", "settings.grace is not in revision 1"),
        ('"Produce"', '"CheckHealth"', "CheckHealth is not in revision 1"),
        ("v1 -> f1: View", "v1 -> b1: Probe", "Probe is not in revision 1"),
    ],
)
def test_a_case_that_does_not_fit_its_revision_gets_one_line(old, new, said, tmp_path, capsys):
    code = run(["judge", case_with(tmp_path, old, new)])

    (line,) = capsys.readouterr().err.splitlines()
    assert code == Exit.USAGE
    assert said in line


def test_a_saved_case_names_the_latest_revision(tmp_path):
    assert run(["defects", "T05", "--out", str(tmp_path)]) == Exit.OK

    assert "revision = 2" in (tmp_path / "T05.toml").read_text("utf-8")
    assert run(["run", str(tmp_path / "T05.toml")]) == Exit.OK


def test_revision_1_has_its_defects_and_no_later_ones():
    assert {it.name for it in TARGET_DEFECTS if defect_roles_in(1, it)} == FIRST_DEFECTS
