"""The pages that show a source file or a folder which another page links to."""

from collections.abc import Iterable, Iterator
from html import escape
from pathlib import Path
from urllib.parse import quote

from pygments import highlight
from pygments.formatters import HtmlFormatter
from pygments.lexers import TextLexer, get_lexer_for_filename
from pygments.util import ClassNotFound


def source_page_name(file: str) -> str:
    """Return a file's or folder's page name; a leading dot, which servers hide, becomes `dot-`."""
    return f"source/{file}".replace("/.", "/dot-")


def source_pages(root: Path, files: Iterable[str]) -> Iterator[tuple[str, str, str]]:
    """Yield (page name, HTML title, HTML body) for each path, and each file in a given folder."""
    wanted = set(files)
    wanted |= {f"{each}/{name}" for each in wanted for name in _files_in(root / each)}
    for file in sorted(wanted):
        shown = _file_list_html(root, file) if (root / file).is_dir() else _source_html(root / file)
        title = escape(file)
        yield source_page_name(file), title, f'<h1 class="source">{title}</h1>{shown}'


def _files_in(path: Path) -> list[str]:
    """Return the sorted names of the files in a folder; an empty list for a file."""
    return sorted(each.name for each in path.iterdir() if each.is_file()) if path.is_dir() else []


def _file_list_html(root: Path, folder: str) -> str:
    top = "../" * source_page_name(folder).count("/")
    pages = {name: quote(source_page_name(f"{folder}/{name}")) for name in _files_in(root / folder)}
    items = (f'<li><a href="{top}{to}.html">{escape(name)}</a></li>' for name, to in pages.items())
    return f"<ul>{''.join(items)}</ul>"


def _source_html(path: Path) -> str:
    """Return a file as highlighted HTML, in which line 12 has the anchor `L-12`."""
    try:
        text = path.read_text("utf-8-sig")
    except UnicodeDecodeError:
        return "<p>This file is not text.</p>"
    try:
        lexer = get_lexer_for_filename(path.name, stripnl=False)
    except ClassNotFound:
        lexer = TextLexer(stripnl=False)
    made = highlight(text, lexer, HtmlFormatter(linenos="inline", linespans="L"))
    return f'<div class="highlight-source">{made}</div>'
