"""Reads signatures and annotations, also those with a name that only a type checker knows."""

from annotationlib import Format, get_annotations
from collections.abc import Callable
from inspect import Signature
from typing import Any


def signature(function: Callable[..., object]) -> Signature:
    """Return a function's signature."""
    return Signature.from_callable(function, annotation_format=Format.FORWARDREF)


def annotations_of(owner: Callable[..., object]) -> dict[str, Any]:
    """Return the annotations of a function or class. If one has such a name, all are text."""
    try:
        return get_annotations(owner)
    except NameError:
        return get_annotations(owner, format=Format.STRING)
