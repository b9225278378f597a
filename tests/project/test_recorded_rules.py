"""The recorded rules are today's, so that no experiment compares with older ones."""

import pytest

from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.versions import recorded_rules
from malachi_model.checker.versions.recorded_rules import edited_files


@pytest.mark.slow
def test_the_recorded_rules_are_the_reference():
    assert not edited_files(), "run `make record`"


def test_a_record_whose_compressed_data_is_damaged_is_refused_and_replaced(tmp_path, monkeypatch):
    record = bytearray(recorded_rules.PATH.read_bytes())
    first = min(recorded_rules.recorded_sources())
    record[record.index(first.encode()) + len(first)] = 0xFF  # no such kind of block
    monkeypatch.setattr(recorded_rules, "PATH", tmp_path / "rules.zip")
    recorded_rules.PATH.write_bytes(record)

    with pytest.raises(CommandError, match="cannot be read"):
        recorded_rules.recorded_sources()
    recorded_rules.record_rules(recorded_rules.current_sources())

    assert recorded_rules.recorded_sources() == recorded_rules.current_sources()
