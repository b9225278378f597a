"""`malachi-model site` and `draw`: write the web site, and write the generated pictures."""

from pathlib import Path

import click

from malachi_model.checker.report.lookup.citations import ROOT, is_checkout, require_checkout
from malachi_model.checker.report.malachi.bugs.stories import all_explanations, stories
from malachi_model.checker.support import output
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.output import write_file
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.wording import counted
from malachi_model.extensions.tools.pages.diagrams import drawings, render_svg


@click.command()
@click.argument("folder", type=click.Path(file_okay=False, path_type=Path))
@click.option(
    "--results",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    multiple=True,
    metavar="FILE",
    help="Show the conformance results of an implementation beside each rule. FILE is written by"
    " `conform run --events FILE`. Repeat the option for each implementation.",
)
def site(folder: Path, results: tuple[Path, ...]) -> Exit:
    """Build the manual and the specification as a web site in FOLDER.

    FOLDER must be empty or contain an earlier build of the site, and files that you have added to
    it are kept. The build takes about 2 minutes, and needs extra packages: pip install
    'malachi-model[site]'.

    The site shows each rule with its code, invariants and counterexamples, and it includes a search
    and the explorer. You can read it without a server or a network. To build the explorer, the
    command downloads Pyodide once with npm. If npm is not installed, the site is built without the
    explorer.
    """
    # Slow to import, and no other command needs them.
    from malachi_model.extensions.tools.explorer import bundle  # noqa: PLC0415 - slow to import
    from malachi_model.extensions.tools.site import build, require_site_extra  # noqa: PLC0415 - slow to import

    require_site_extra()
    output.claim_folder(folder, "site")
    try:
        pyodide, left_out = bundle.pyodide_files(), ""
    except bundle.NoPyodideError as error:
        pyodide, left_out = None, str(error)
    with METER.running():
        count = build(folder, show=METER.show, results=results, pyodide=pyodide)
    if left_out:
        output.complain(
            f"the explorer and its lessons are left out: {left_out}. `malachi-model explore` runs"
            " them without Pyodide"
        )
    if not is_checkout():
        output.complain("the tests of each rule are left out: only a checkout has them")
    output.say(f"{counted(count, 'page')} in {folder}")
    return Exit.OK


@click.command()
@click.argument("folder", required=False, type=click.Path(file_okay=False, path_type=Path))
@click.option(
    "--graphs", "is_graphs", is_flag=True, help="Draw only the graphs, not the sequence diagrams."
)
def draw(folder: Path | None, *, is_graphs: bool) -> Exit:
    """Write every generated picture into FOLDER, which defaults to diagrams/ in the checkout.

    The command needs a Git checkout, and takes about 20 seconds. It draws state diagrams for
    segments, rolls and views. Each seeded defect and known counterexample gets a sequence diagram.
    One more picture shows the imports between the packages. Each picture is an SVG file, with its
    DOT or Mermaid source beside it.
    """
    require_checkout("draw")
    into = output.make_folder(ROOT / "diagrams" if folder is None else folder)
    count = 0
    for each in drawings():
        write_file(into / f"{each.name}.dot", each.dot)
        write_file(into / f"{each.name}.svg", render_svg(each))
        count += 1
    with METER.running():
        for story in stories(() if is_graphs else all_explanations()):
            METER.show(story.record.name)
            write_file(into / f"{story.record.name}.mmd", story.told.diagram)
            write_file(into / f"{story.record.name}.svg", story.svg)
            count += 1
    output.say(f"{counted(count, 'picture')} in {into}")
    return Exit.OK
