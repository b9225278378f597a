"""`malachi-model site` and `draw`: write the web site, and write the generated pictures."""

from pathlib import Path

import click

from malachi_model.checker.conform.reports.event_stream import EventsError
from malachi_model.checker.report.citations import ROOT, is_checkout, require_checkout
from malachi_model.checker.report.diagrams import drawings, render_svg
from malachi_model.checker.report.stories import all_explanations, stories
from malachi_model.checker.support import output
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.wording import counted


@click.command()
@click.argument("folder", type=click.Path(file_okay=False, path_type=Path))
@click.option(
    "--results",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    multiple=True,
    metavar="FILE",
    help="Show by clause the results that `conform run --events FILE` wrote; repeat it for each"
    " implementation.",
)
def site(folder: Path, results: tuple[Path, ...]) -> Exit:
    """Write the web site into FOLDER, which must be empty or hold an earlier site.

    It takes about 2 minutes, and needs the extra: pip install 'malachi-model[site]'.

    The site has the manual, the specification with the code, invariants and counterexamples of each
    clause, a search, and the explorer. Reading it needs neither a server nor a network. For the
    explorer, npm fetches Pyodide once; without npm the rest is written. Files that you add to
    FOLDER stay.
    """
    # Slow to import, and no other command needs them.
    from malachi_model.checker.tools.explorer import bundle  # noqa: PLC0415
    from malachi_model.checker.tools.site import build, require_site_extra  # noqa: PLC0415

    require_site_extra()
    output.claim_folder(folder, "site")
    try:
        pyodide, left_out = bundle.pyodide_files(), ""
    except bundle.NoPyodideError as error:
        pyodide, left_out = None, str(error)
    try:
        with output.progress_line() as show:
            count = build(folder, show=show, results=results, pyodide=pyodide)
    except EventsError as error:
        raise CommandError(str(error)) from None
    if left_out:
        output.complain(
            f"the explorer and its lessons are left out: {left_out}. `malachi-model explore` runs"
            " them without Pyodide"
        )
    if not is_checkout():
        output.complain("the tests of each clause are left out: only a checkout has them")
    output.say(f"{counted(count, 'page')} in {folder}")
    return Exit.OK


@click.command()
@click.argument("folder", required=False, type=click.Path(file_okay=False, path_type=Path))
@click.option(
    "--graphs", "is_graphs", is_flag=True, help="Draw only the graphs, not the sequence diagrams."
)
def draw(folder: Path | None, *, is_graphs: bool) -> Exit:
    """Write every generated picture into FOLDER, by default diagrams/ of the checkout.

    It needs a checkout, and about 20 seconds. There are state diagrams of a segment, a roll and a
    view, the packages with their imports, and a sequence diagram for each defect and finding. Each
    is an SVG file with its source in DOT or Mermaid beside it.
    """
    require_checkout("draw")
    into = output.make_folder(ROOT / "diagrams" if folder is None else folder)
    count = 0
    for each in drawings():
        (into / f"{each.name}.dot").write_text(each.dot, "utf-8")
        (into / f"{each.name}.svg").write_text(render_svg(each), "utf-8")
        count += 1
    with output.progress_line() as show:
        for story in stories(() if is_graphs else all_explanations()):
            if show is not None:
                show(story.record.name)
            (into / f"{story.record.name}.mmd").write_text(story.told.diagram, "utf-8")
            (into / f"{story.record.name}.svg").write_text(story.svg, "utf-8")
            count += 1
    output.say(f"{counted(count, 'picture')} in {into}")
    return Exit.OK
