"""Validators for the published JSON schemas of the commands' output."""

import json
from functools import cache

import jsonschema_rs

from malachi_model.checker.commands.core.spec import schema_text


@cache
def validator(name):
    """The validator of a schema, which is itself checked first."""
    return jsonschema_rs.validator_for(json.loads(schema_text(name)))
