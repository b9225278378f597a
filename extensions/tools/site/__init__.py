"""The site: the manual, the specification and its counterexamples, built by Sphinx.

Importing this package does not need the extra `site`; `build` does.
"""

from collections.abc import Callable, Mapping, Sequence
from importlib.util import find_spec
from pathlib import Path
from tempfile import TemporaryDirectory

from malachi_model.checker.report.malachi.bugs.expectations import expectation_of, search_recorded
from malachi_model.checker.report.malachi.bugs.explanations import Explanation
from malachi_model.checker.report.malachi.bugs.stories import all_explanations, stories
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.garbage import infrequent_gc
from malachi_model.checker.support.output import complain
from malachi_model.extensions.archive.assumptions.listed import ASSUMPTIONS
from malachi_model.extensions.tools.explorer.bundle import write_explorer
from malachi_model.extensions.tools.site.folder import replace_site
from malachi_model.extensions.tools.site.table_rows import read_runs

EXTRA = ("sphinx", "myst_parser", "furo")
"""The modules that the extra `site` installs."""


def require_site_extra() -> None:
    """Raise CommandError, which says what to install, if Sphinx, MyST or Furo is missing."""
    if not all(map(find_spec, EXTRA)):
        raise CommandError("site needs Sphinx, MyST and Furo: pip install 'malachi-model[site]'")


@infrequent_gc()
def build(
    folder: Path,
    chosen: Sequence[Explanation] | None = None,
    show: Callable[[str], None] | None = None,
    results: Sequence[Path] = (),
    pyodide: Mapping[str, bytes] | None = None,
) -> int:
    """Write the site, with the conformance runs in the files `results`; return the page count.

    `chosen` limits the counterexamples. Without the files of Pyodide, the explorer's page only says
    how to run the explorer locally. Each broken link is reported on standard error.
    """
    require_site_extra()
    # These two import Sphinx.
    from malachi_model.extensions.tools.site.contents import assemble_book  # noqa: PLC0415 - imports Sphinx
    from malachi_model.extensions.tools.site.generator import build_html  # noqa: PLC0415 - imports Sphinx

    show = show or (lambda _: None)
    runs, found = read_runs(results), {}
    for story in stories(all_explanations() if chosen is None else chosen):
        show(f"searched {story.record.name}")
        found[story.record.name] = story
    runnable = {name: story.trace for name, story in found.items()}
    if pyodide is not None and chosen is None:
        searched = search_recorded([expectation_of(each) for each in ASSUMPTIONS if each.invariant])
        runnable |= {each.record.name: each.trace for each in searched.caught if each.trace}
    book = assemble_book(found, runs)
    with TemporaryDirectory() as name:
        made = Path(name)
        write_explorer(made / "explorer", pyodide, runnable)
        for problem in build_html(book, made, show):
            complain(problem)
        replace_site(folder, made)
    return len(book.pages)
