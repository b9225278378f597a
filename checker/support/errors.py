"""The errors of a search, which `exits` turns into exit codes."""


class ModelError(Exception):
    """The model is written incorrectly: it breaks a requirement of `checker.search.model`.

    The message names the step or invariant.
    """

    places: tuple[tuple[str, int], ...] = ()
    """The traceback of a model function that raised: (file, line) pairs, the innermost last."""


class CheckpointError(Exception):
    """The search cannot resume from a checkpoint. The message says why and what to do."""


class InternalError(Exception):
    """The search contradicts itself, so its result cannot be trusted."""


class NoMachineCodeError(Exception):
    """The search cannot be compiled on this machine. The message says why and what to do."""
