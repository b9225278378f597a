"""The report of `malachi-model serve DIR --status`."""

from collections.abc import Iterator
from pathlib import Path

from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.output import Format, say, write_json
from malachi_model.checker.support.wording import counted, printable
from malachi_model.extensions.target.runtime.folders import VNODE
from malachi_model.extensions.target.runtime.status import status_of
from malachi_model.extensions.target.runtime.wire import Body


def show_status(root: Path, form: Format) -> Exit:
    """Print the state of a running cluster. It is incomplete unless every node has answered."""
    status = status_of(root)
    if form == "json":
        write_json("serve-status", status)
    else:
        for line in _lines(root, status):
            say(printable(line))
    return Exit.OK if all(node["state"] == "up" for node in status["nodes"]) else Exit.UNDETERMINED


def _lines(root: Path, status: Body) -> Iterator[str]:
    yield f"The cluster {status['cluster']} in {root}:"
    for node in status["nodes"]:
        hold = root / f"{node['name']}.down"
        hint = f" until you delete {hold}" if node["state"] == "down" and hold.exists() else ""
        yield f"  {node['name']}  {node['role']:<11}  {node['address']}  {node['state']}{hint}"
    for file in status["damaged_files"]:
        yield f"A damaged file was set aside: {file}"
    if status["topics"] is None:
        yield f"The topics are unknown, because {VNODE} has not answered."
    elif not status["topics"]:
        yield "It has no topics."
    for topic in status["topics"] or ():
        for block in topic["ranges"]:
            yield from _range_lines(topic["name"], block)


def _range_lines(topic: str, block: Body) -> Iterator[str]:
    keys = f"keys [{block['key_start']}, {block['key_end']})"
    offsets = f"offsets [{block['start']}, {'?' if block['end'] is None else block['end']})"
    yield f"{topic}/r{block['seq']}: {block['state']}, {keys}, {offsets}"
    shown = [segment for segment in block["segments"] if not _is_complete(segment)]
    if complete := len(block["segments"]) - len(shown):
        yield f"  {counted(complete, 'sealed segment')} with all copies"
    for segment in shown:
        state = "active" if segment["seal"] is None else f"sealed at {segment['seal']}"
        yield f"  s{segment['seq']} is {state}: {', '.join(map(_copy_text, segment['copies']))}"
    if block["lag"] is None:
        yield "  the lag of groups is unknown"
    for group, lag in (block["lag"] or {}).items():
        yield f"  the group {group} lags by {counted(lag, 'record')}"


def _is_complete(segment: Body) -> bool:
    ends = [copy["end"] for copy in segment["copies"]]
    return None not in (segment["seal"], *ends) and min(ends) >= segment["seal"]


def _copy_text(copy: Body) -> str:
    end = "" if copy["end"] is None else f" at {copy['end']}"
    return f"{copy['broker']} {copy['state']}{end}"
