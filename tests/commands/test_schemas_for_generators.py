"""The schemas avoid what stops a code generator."""

import re

import pytest

from malachi_model.checker.commands.core.spec import schema_names, schema_text


@pytest.mark.parametrize("name", schema_names())
def test_each_constant_is_a_string_a_number_or_a_boolean(name):
    """At `null` or an object, quicktype 26 generates nothing."""
    assert re.findall(r'"const":\s*(?:null|[\[{]).*', schema_text(name)) == []
