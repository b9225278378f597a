"""Checks the arguments that only the target's library takes."""

from dataclasses import fields, replace
from typing import get_args

from malachi_model.checker.library.arguments import (
    cursor,
    integer,
    of_type,
    range_id,
    records,
    topic_name,
    well_formed,
)
from malachi_model.checker.overrides.result_types import fits, type_text, wrong_field
from malachi_model.extensions.target.model.simulator.new_requests import new_fields
from malachi_model.extensions.target.model.simulator.nodes import Roles
from malachi_model.reference.target.messages import AddBroker, Commit, Operation, Produce
from malachi_model.spec.vocabulary import (
    START,
)


def roles(value: object) -> Roles:
    """Return roles, or raise TypeError if one of them is no function."""
    given = of_type("roles", value, Roles)
    for name in (each.name for each in fields(Roles)):
        step = getattr(given, name)
        if not callable(step):
            raise TypeError(f"the role {name} must be a function, not {type(step).__name__}")
    return given


def operation(asked: Operation) -> Operation:  # noqa: C901, PLR0912 - one case for each field
    """Return an operation, or raise TypeError or ValueError if a field is not of its kind."""
    if not isinstance(asked, get_args(Operation)):
        kind = type(asked).__name__
        raise TypeError(f"operation must be one such as Produce or Roll, not {kind}")
    if isinstance(asked, AddBroker):
        return well_formed("the operation", asked, AddBroker)
    added = new_fields(type(asked))
    for name in (each.name for each in fields(asked)):
        value = getattr(asked, name)
        match name:
            case _ if name in added:
                if not fits(value, added[name]) or wrong_field(value):
                    raise TypeError(f"{name} must be {type_text(added[name])}, not {value!r}")
            case "topic":
                topic_name(value)
            case "range_id" | "first" | "second":
                range_id(value)
            case "records":
                of_type(name, value, tuple)
            case "bits" | "max_records":
                integer(name, value)
            case "cursor":
                if value != START or isinstance(asked, Commit):
                    cursor(value)
            case _:
                if value is not None or name != "policy":
                    of_type(name, value, str)
    return replace(asked, records=records(asked.records)) if isinstance(asked, Produce) else asked
