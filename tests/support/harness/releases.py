"""Compares today's reports with those that each release wrote.

Today's may add fields and rows. Any other change has to be listed with a reason in
`differences.toml`. So we apply the listed differences to the old data (`expected`), and report what
still differs (`unlisted`). A *place* is a path of keys into the data, such as `defects/D03/scope`.
"""

import json
import re
import tomllib
from copy import deepcopy
from dataclasses import MISSING, fields, is_dataclass
from hashlib import sha256

from malachi_model.extensions.tools.explorer.screens import ScreenRequest, handle_request
from malachi_model.extensions.tools.explorer.views.links import parse_link
from testbed.releases import DATA, RELEASES, released

DIFFERENCES = tomllib.loads((DATA / "differences.toml").read_text("utf-8"))["difference"]
REWORDED = [pair for each in DIFFERENCES for pair in each.get("reworded", ())]
SIZES = ("states", "transitions", "depth")
GONE = object()


def fields_of(value):
    """Return (name, whether it is required) for each field of a dataclass or a named tuple."""
    if is_dataclass(value):
        return [
            (each.name, each.default is MISSING and each.default_factory is MISSING)
            for each in fields(value)
        ]
    return [(name, name not in value._field_defaults) for name in value._fields]


def row_of_link(link):
    """Return where a link of the explorer leads."""
    screen = handle_request(ScreenRequest(link))
    return {
        "link": link,
        "at": screen.at,
        "state": parse_link(screen.link).state,
        "breaking": " ".join(map(str, screen.breaking)),
        "violations": [" ".join(each.rule_id for each in side.violations) for side in screen.sides],
    }


def hash_of_sent(steps, codec):
    """Return a hash of a run of the target, given the messages that each step has sent."""
    digest = sha256()
    for sent in steps:
        digest.update(json.dumps([[it.id.to, codec.encode(it.message)] for it in sent]).encode())
    return digest.hexdigest()


def comparable(value):
    """Return a value in the releases' wording, with None as "null" so that TOML can spell it."""
    if isinstance(value, str):
        for pattern, older in REWORDED:
            value = re.sub(pattern, older, value)
    if isinstance(value, dict):
        return {key: comparable(each) for key, each in value.items()}
    if isinstance(value, list):
        return [comparable(each) for each in value]
    return "null" if value is None else value


def by_name(report, kind):
    """Return the rows of a report by name, without sizes: `scopes.toml` alone records those."""
    rows = ({key: row[key] for key in row if key not in SIZES} for row in report[kind])
    return comparable({row["name"]: row for row in rows})


def rows_of(release):
    """Return everything of a release that differences.toml can name."""
    found = {
        kind: by_name(released(release, kind), kind) for kind in ("scopes", "defects", "findings")
    }
    return found | {"links": released(release, "links") if release != RELEASES[0] else {}}


def value_at(data, keys):
    """Return the value under some keys and list indices, or GONE."""
    for key in keys:
        if isinstance(data, list):
            data = dict(zip(map(str, range(len(data))), data, strict=True))
        data = data.get(key, GONE) if isinstance(data, dict) else GONE
    return data


def listed_values(differences):
    """Yield each listed place with its new value, in the order of the list."""
    second = rows_of(RELEASES[1])
    for each in differences:
        yield from ((place, GONE) for place in each.get("gone", ()))
        # These places have kept the value that the second release gave them.
        for place in each.get("as_in_9734c5a", ()):
            yield place, deepcopy(value_at(second, place.split("/")))
        yield from deepcopy(each.get("now", {})).items()


def put(data, place, value):
    """Give a place its new value, if the release has the place. Return whether that changes it."""
    *parents, key = place.split("/")
    container = value_at(data, parents)
    old = value_at(container, [key])
    if old is GONE:
        return False
    key = int(key) if isinstance(container, list) else key
    if value is GONE:
        del container[key]
        return True
    container[key] = old | value if isinstance(old, dict) and isinstance(value, dict) else value
    return container[key] != old


def expected(release, differences=DIFFERENCES):
    """Return the rows of a release as they have to be today."""
    data = rows_of(release)
    for place, value in listed_values(differences):
        put(data, place, value)
    return data


def lost(old, new, place=""):
    """Yield each place that is gone or changed, with its old and new value. Additions are fine."""
    if isinstance(old, dict) and isinstance(new, dict):
        for key, value in old.items():
            yield from lost(value, new.get(key, GONE), f"{place}/{key}")
    elif isinstance(old, list) and isinstance(new, list) and len(old) <= len(new):
        for index, value in enumerate(old):
            yield from lost(value, new[index], f"{place}/{index}")
    elif old != new:
        yield place, old, new


def toml_of(value):
    """Return a value as TOML on one line."""
    if isinstance(value, dict):
        return f"{{ {', '.join(f'{toml_of(k)} = {toml_of(v)}' for k, v in value.items())} }}"
    if isinstance(value, list):
        return f"[{', '.join(map(toml_of, value))}]"
    return json.dumps(value, ensure_ascii=False)


def unlisted(kind, today, differences=DIFFERENCES):
    """Return the entry that differences.toml lacks for today's rows; empty if it lacks none."""
    found = {
        place: (old, new)
        for release in RELEASES
        for place, old, new in lost(expected(release, differences)[kind], today, kind)
    }
    if not found:
        return ""
    lines = ["[[difference]]", 'reason = ""']
    if gone := [place for place, (_, new) in found.items() if new is GONE]:
        lines.append(f"gone = {toml_of(gone)}")
    lines.append("[difference.now]")
    for place, (old, new) in found.items():
        if new is not GONE:
            lines.append(f"{toml_of(place)} = {toml_of(new)}  # was {toml_of(old)[:80]}")
    return "\n".join(lines)
