"""Turns a recording of a frontend's calls into a case file that expects the recorded results.

A recording has the whole state after each call. A case lists only the fields that have changed.
"""

from dataclasses import replace

from malachi_model.checker.model.cases.recordings import Recording, case_of_recording


def case_expecting(path):
    """Return the case that repeats the calls of a recording, and expects the same results."""
    case = case_of_recording(path)
    return replace(
        case,
        steps=tuple(
            replace(step, expected=expected)
            for step, expected in zip(case.steps, expectations(path), strict=True)
        ),
    )


def expectations(path):
    """Yield for each call its reply, its requests to others, and the state that it has changed."""
    recording = Recording(path)
    recording.read_header()
    states, previous = {}, {"plane": {}, "store": {}}
    for call in recording.read_calls():
        expected = {"reply": call.reply, "effects": list(call.effects)}
        if call.state is not None:
            now = flat(call.state)
            expected |= changed("state", states.get(call.frontend, {}), now)
            states[call.frontend] = now
        # `authority` is the control plane's state. The stores are compared as a single field.
        for key, now in (("plane", call.authority), ("store", {"": call.store})):
            if now is not None and now != {"": None}:
                expected |= changed(key, previous[key], now)
                previous[key] = now
        yield expected


def flat(state):
    """Return a frontend's state with its nested metadata as fields such as `metadata.topics`."""
    view = {f"metadata.{key}": value for key, value in state["metadata"].items()}
    return {key: value for key, value in state.items() if key != "metadata"} | view


def changed(name, before, now):
    """Return `{name: the fields that are new or differ}`, or {} if there are none."""
    new = {key: value for key, value in now.items() if key not in before or before[key] != value}
    return {name: new} if new else {}
