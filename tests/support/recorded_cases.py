"""Recordings as cases that expect what was recorded."""

from dataclasses import replace

from malachi_model.checker.model.cases.recordings import Recording, case_of_recording


def case_expecting(path):
    """The case that makes the calls of a recording, and expects what each came to."""
    case = case_of_recording(path)
    return replace(
        case,
        steps=tuple(
            replace(step, expected=expected)
            for step, expected in zip(case.steps, expectations(path), strict=True)
        ),
    )


def expectations(path):
    """What was recorded of each call, as far as it is not as it was shown last."""
    trace = Recording(path)
    trace.read_header()
    states, shown = {}, {"plane": {}, "store": {}}
    for call in trace.read_calls():
        expected = {"reply": call.reply, "effects": list(call.effects)}
        if call.state is not None:
            now = flat(call.state)
            expected |= changed("state", states.get(call.frontend, {}), now)
            states[call.frontend] = now
        for key, now in (("plane", call.authority), ("store", {"": call.store})):
            if now is not None and now != {"": None}:
                expected |= changed(key, shown[key], now)
                shown[key] = now
        yield expected


def flat(state):
    """A state by its fields, and its view by those of the view."""
    view = {f"metadata.{key}": value for key, value in state["metadata"].items()}
    return {key: value for key, value in state.items() if key != "metadata"} | view


def changed(name, before, now):
    """What is not as it was shown last."""
    new = {key: value for key, value in now.items() if key not in before or before[key] != value}
    return {name: new} if new else {}
