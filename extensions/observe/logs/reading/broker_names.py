"""Converts broker names that are not strings, such as Erlang's `{name, node}`, to strings.

The reference identifies a broker by a string. So each such name is replaced by a string, the same
in all files. The first broker on a node gets the node's name, so that its store's events may name
either the broker or the node.

For example, `["store", "m@host1"]` becomes `"m@host1"`. A second broker on that node gets the whole
JSON text of its name.
"""

import json
from typing import Any

from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.values import json_scalars
from malachi_model.extensions.observe.logs.formats.log_format import KIND_OF, STORE_KINDS, Line
from malachi_model.extensions.observe.logs.results.log_report import LogReport
from malachi_model.reference.releases.v0_30_0.opening import LearnSegment
from malachi_model.spec.commands import RegisterSegment, SetSegmentReplicas

KEPT = 4096
"""The most brokers whose name is shortened to that of their Erlang node.

Further brokers keep their full names.
"""
REPLICAS_AT = {RegisterSegment.tag: 3, LearnSegment.tag: 3, SetSegmentReplicas.tag: 2}
"""The index of the replica list in an encoded command, by the command's tag."""
FIELDS = ("args", "options", "command", "reply")
"""The fields of an event that may name brokers, apart from its effects and logged states."""


class BrokerNames:
    """Assigns a string name to each broker of one cluster, and rewrites events to use it."""

    def __init__(self, report: LogReport) -> None:
        self._report = report
        self._known: dict[str, str] = {}
        """The string that replaces each structured name, by the name's JSON text."""
        self._taken: set[str] = set()
        """The nodes whose name a broker has got."""
        self._shared: set[str] = set()
        """The nodes that have several brokers."""
        self._stores: set[str] = set()
        """The store names that events gave as plain strings."""
        self._found_structured_name = False

    def rewrite_event(self, line: Line) -> bool:
        """Replace an event's structured broker names with strings, in place.

        Returns whether it found such a name outside the field `node`.
        """
        self._found_structured_name = False
        kind = KIND_OF[line["event"]]
        if type(node := line.get("node", "")) is not str:
            line["node"] = self._assign_name(node)
            self._found_structured_name = False  # a frontend's name has no bearing on placement
        elif kind in STORE_KINDS and node not in self._stores and len(self._stores) < KEPT:
            self._stores.add(node)
            self._check_shared_node(node)
        if kind != "read" and kind not in STORE_KINDS:
            for key in FIELDS:
                if key in line:
                    self._rename_in_term(line[key])
        for key in ("before", "after", "state"):
            if key in line:
                self._rename_in_stamp(line[key])
        for effect in as_list(line.get("effects")):
            if type(effect) is dict:
                self._rename_in_term(effect.get("request"))
                self._rename_in_term(effect.get("learned"))
                self._rename_in_stamp(effect.get("view"))
        return self._found_structured_name

    def _rename_in_stamp(self, stamp: Any) -> None:  # noqa: ANN401 # any JSON value
        """Replace the broker names in a logged state, in place."""
        for range_state in as_list(stamp.get("ranges")) if type(stamp) is dict else ():
            if type(range_state) is dict:
                # A segment's row ends with its replicas. The third item of a roll is its primary.
                for row in (range_state.get("head"), *as_list(range_state.get("segments"))):
                    if type(row) is list and row:
                        self._rename_in_list(row[-1])
                if roll := as_list(range_state.get("roll")):
                    roll[2:3] = map(self._assign_name, roll[2:3])

    def _rename_in_term(self, term: Any) -> None:  # noqa: ANN401 # any JSON value
        """Replace the broker names inside arguments, a reply or a command, in place."""
        if type(term) is dict:
            self._rename_in_object(term)
        elif type(term) is list and term:
            if type(term[0]) is str and (at := REPLICAS_AT.get(term[0], 0)) and at < len(term):
                self._rename_in_list(term[at])
            for each in term:
                if type(each) is list or type(each) is dict:
                    self._rename_in_term(each)

    def _rename_in_object(self, term: Line) -> None:
        """Replace the broker names in the fields of a JSON object, in place."""
        for key, value in term.items():
            if type(value) is not list and type(value) is not dict:
                continue
            if key == "primary":
                term[key] = self._assign_name(value)
            elif key in {"replica_set", "brokers"}:
                self._rename_in_list(value)
            elif key in {"attributes", "broker_attributes"}:
                term[key] = self._key_by_broker(value)
            elif key != "records":
                self._rename_in_term(value)

    def _key_by_broker(self, pairs: Any) -> object:  # noqa: ANN401 # any JSON value
        """Convert (broker, value) pairs to a dict by broker name, unless they are malformed."""
        if type(pairs) is not list or any(type(each) is not list for each in pairs):
            return pairs
        for each in filter(None, pairs):
            each[0] = self._assign_name(each[0])
        is_map = all(len(each) == len(("name", "value")) and type(each[0]) is str for each in pairs)
        return dict(pairs) if is_map else pairs

    def _rename_in_list(self, names: Any) -> None:  # noqa: ANN401 # any JSON value
        """Convert the broker names in a list to strings, in place."""
        for each in as_list(names):
            if type(each) is not str:
                names[:] = map(self._assign_name, names)
                return

    def _assign_name(self, term: object) -> object:
        """Return the string that replaces a structured broker name, or any other value as it is."""
        if not term or not isinstance(term, list | dict):
            return term
        self._found_structured_name = True
        full_name = json.dumps(term, sort_keys=True, ensure_ascii=False)
        if full_name not in self._known and len(self._known) < KEPT:
            node = node_of(term) or full_name
            self._known[full_name] = full_name if node in self._taken else node
            if node in self._taken:
                self._shared.add(node)
                self._check_shared_node(node)
            self._taken.add(node)
        return self._known.get(full_name, full_name)

    def _check_shared_node(self, node: str) -> None:
        """Report an ambiguous log if a store is named only by a node that has several brokers."""
        if node in self._shared and node in self._stores:
            said = f"several brokers run on {node:.80}, and a store's event names only that node"
            self._report.add_flaw("stores", Exit.UNDETERMINED, f"{said}: name its broker there")


def as_list(term: object) -> list[Any]:
    """Return the value if it is a list, and otherwise an empty list."""
    return term if type(term) is list else []


def node_of(name: object) -> str | None:
    """Return the part of a structured broker name that seems to be its Erlang node, or None."""
    parts = list(json_scalars(name))
    nodes = [each for each in parts if type(each) is str and "@" in each] or parts[-1:]
    return nodes[-1] if nodes and type(nodes[-1]) is str else None
