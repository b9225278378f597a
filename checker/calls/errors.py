"""The errors that clients see."""

from malachi_model.spec.replies import Failed, Refusal, Unexpected


def error_of(reply: object) -> str:
    """Return the error that a client sees for a reply, or an empty string for a success."""
    match reply:
        case Failed(reason) | Unexpected(reason):
            return reason
        case Refusal():
            return reply.name
        case _:
            return ""
