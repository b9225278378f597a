"""Shows labelled facts in two columns."""

from collections.abc import Iterable, Iterator, Sequence
from io import StringIO
from typing import TYPE_CHECKING

from malachi_model.checker.support.wording import wrapped

if TYPE_CHECKING:
    from rich.console import RenderableType

WIDTH = 110
"""The line width for the facts of an explanation, in characters."""


def plain_facts(title: str, said: Sequence[tuple[str, str]]) -> Iterator[str]:
    """Yield a title, and below it labelled facts in two aligned columns."""
    yield title
    width = max(len(what) for what, _ in said)
    for what, text in said:
        # A rule's explanation has paragraphs and list items, each of which begins a new line.
        paragraphs = [line for line in text.splitlines() if line.strip()] or [""]
        first, *more = [line for each in paragraphs for line in wrap_text(each, WIDTH - width)]
        yield f"  {what:<{width}}  {first}"
        yield from (f"  {'':<{width}}  {line}" for line in more)


def wrap_text(text: str, width: int) -> list[str]:
    """Wrap a string to `width` columns, breaking only at whitespace."""
    if text.startswith("malachi-model check "):
        return [text]  # a command in two lines cannot be pasted
    return wrapped(text, width=width) or [""]


def rich_facts(title: str, said: Iterable[tuple[str, str]]) -> Iterator[RenderableType]:
    """Yield a title and a table of labelled facts as Rich renderables, for a terminal."""
    from rich.table import Table  # noqa: PLC0415 - not needed in a pipe, and slow to import
    from rich.text import Text  # noqa: PLC0415 - slow to import

    yield Text(title, style="bold")
    table = Table(show_header=False, box=None, pad_edge=False)
    for what, text in said:
        table.add_row(Text(what, style="dim"), Text(text))
    yield table


def rendered(pieces: Iterable[RenderableType]) -> str:
    """Return Rich renderables as the text for a terminal."""
    from rich.console import Console  # noqa: PLC0415 - not needed in a pipe, and slow to import

    content = StringIO()
    console = Console(file=content, force_terminal=True)
    for piece in pieces:
        console.print(piece)
    return content.getvalue().removesuffix("\n")
