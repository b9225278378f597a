"""A client program whose broker is a folder: `python file_broker.py FOLDER [QUIRK]`.

The file `log` has one record on each line. While the file `down` exists, every call fails, and
while `paused` exists, every call waits. A quirk says what goes wrong with the fourth record, or
names a node that is down.
"""

import json
import os
import sys
import time
from pathlib import Path

FOLDER, QUIRK = Path(sys.argv[1]), "".join(sys.argv[2:])
LOG = FOLDER / "log"


def produce(request):
    is_odd = request["value"] == "record 4"
    with LOG.open("a") as log:
        line = json.dumps({"key": request["key"], "value": request["value"]}) + "\n"
        log.write(line * {"drops": 0, "repeats": 2}.get(QUIRK if is_odd else "", 1))
    if is_odd and QUIRK == "hangs":
        time.sleep(600)
    if is_odd and QUIRK == "dies":
        sys.exit("no more memory")
    if is_odd and QUIRK == "chats":
        os.write(1, b"reconnecting...\n")
    return {"result": QUIRK if is_odd and QUIRK in {"fail", "unknown"} else "ok"}


def consume(request):
    """The cursor is the offset of the last record that was read, so 0 is not the beginning."""
    start = 0 if request["cursor"] is None else request["cursor"] + 1
    most = 1 if start == 0 else request["max"]
    lines = LOG.read_text().split("\n")[:-1][start : start + most]
    cursor = {"cursor": start + len(lines) - 1} if lines else {}
    return {"result": "ok", "records": list(map(json.loads, lines)), **cursor}


def answer(request):
    if request["op"] == "hello":
        (FOLDER / f"{os.getpid()}.pid").touch()
        return {"result": "ok"}
    while (FOLDER / "paused").exists():
        time.sleep(0.02)
    if (FOLDER / "down").exists() or request["node"] == QUIRK:
        return {"result": "fail", "error": "connection refused"}
    if request["op"] == "create":
        LOG.touch()
        return {"result": "ok", "broker": "Files 1.0"}
    if not LOG.exists():
        return {"result": "fail", "error": "no_such_topic"}
    return produce(request) if request["op"] == "produce" else consume(request)


if __name__ == "__main__":
    for asked in sys.stdin:
        with (FOLDER / "requests").open("a") as requests:
            requests.write(asked)
        reply = {"id": json.loads(asked)["id"], **answer(json.loads(asked))}
        os.write(1, json.dumps(reply).encode() + b"\n")
