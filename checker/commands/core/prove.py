"""`malachi-model prove`: proves that each step keeps the invariants, for all integer values."""

from pathlib import Path

import click

from malachi_model.checker.commands import options
from malachi_model.checker.commands.options import FOLDER, OUTPUT, seconds
from malachi_model.checker.prove.contracts.claims import CLAIMS
from malachi_model.checker.prove.proof_run import ProofSetup
from malachi_model.checker.prove.repaired.proof import REPLICAS
from malachi_model.checker.prove.reports.arguments import (
    TargetOptions,
    contract_named,
    exact_defect_name,
    prepare_smtlib_folder,
    repairs_without,
)
from malachi_model.checker.prove.reports.inductive import report_durability, write_ci_files
from malachi_model.checker.prove.reports.listing import list_invariants
from malachi_model.checker.prove.reports.obligation_runs import prove_all
from malachi_model.checker.registry import OPTIONS
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.output import Format
from malachi_model.checker.support.processes import cores
from malachi_model.checker.support.progress import METER
from malachi_model.reference.releases import NAMED, NEWEST
from malachi_model.reference.repair_table import REPAIRS

MOST_SEGMENTS = 8
"""The largest value of `--segments`.

It guards against typos, because each further segment multiplies the proof's cases.
"""
MOST_REPLICAS = 5


@click.command()
@click.argument("names", nargs=-1, metavar="[NAME...]")
@options.int_option(
    "--segments",
    default=3,
    most=MOST_SEGMENTS,
    said="The maximum number of segments per range in an inductive proof.",
)
@options.int_option(
    "--replicas",
    least=2,
    most=MOST_REPLICAS,
    said="The number of replicas of each segment, in the proofs of the repaired and the target"
    " protocol. The default is three.",
)
@options.protocol_name_options("Choose the protocol. The default is the documented one.")
@click.option(
    "--contracts",
    "wants_contracts",
    is_flag=True,
    help="Prove the contracts of the calls, even with --repaired.",
)
@click.option(
    "--mode",
    type=click.Choice(["raft"]),
    help="Try the proof of the repaired protocol on the documented protocol, where it fails.",
)
@click.option(
    "-v",
    "--verbose",
    "is_verbose",
    is_flag=True,
    help="List the invariants. In the mode `raft`, also list the functions and each"
    " counterexample.",
)
@click.option(
    "--defect",
    metavar="DEFECT",
    help="Inject this seeded defect, such as D02, before starting the proof.",
)
@click.option(
    "--timeout",
    type=seconds,
    default=300,
    show_default=True,
    help="The limit in seconds, both on the CPU time of each step and on the wall time of each"
    " query to Z3. Reaching it leaves the proof undecided, so raise it on a busy machine.",
)
@options.int_option(
    "--jobs",
    said="How many processes to run in parallel. The default is two, or one on a machine"
    " with one core.",
)
@click.option(
    "--edited",
    "is_edited",
    is_flag=True,
    help="For the contracts or the target, prove only the parts that your edits since the last"
    " recorded proof affect.",
)
@click.option(
    "--record",
    "records",
    is_flag=True,
    help="For the contracts or the target, record the proof if it succeeds, as the baseline for"
    " --edited and for `check`.",
)
@click.option(
    "--assume-uniform",
    "is_uniform",
    is_flag=True,
    help="For the contracts or the target, assume that the edited code handles large inputs in the"
    " same way as the small inputs that the proof covers.",
)
@options.int_option(
    "--runs",
    default=200,
    least=0,
    said="If the proof of the target protocol fails, look for a counterexample in this many random"
    " runs.",
)
@click.option(
    "--no-cache",
    "fresh",
    is_flag=True,
    help="Ignore cached proofs.",
)
@click.option(
    "--list",
    "is_listed",
    is_flag=True,
    help="List every invariant, saying whether it is proved and in how many scopes it is searched.",
)
@click.option(
    "--without",
    multiple=True,
    metavar="REPAIR",
    help="With --repaired, try the proof without this repair. May be repeated.",
)
@click.option(
    "--smtlib",
    "scripts",
    type=FOLDER,
    help="Write every solver query into this folder, as SMT-LIB.",
)
@click.option("--junit", type=OUTPUT, metavar="FILE", help="Write the verdict as a JUnit file.")
@click.option(
    "--markdown", type=OUTPUT, metavar="FILE", help="Write a page for the summary of a CI job."
)
@options.format_option
@METER.running("proving")
def prove(  # noqa: C901, PLR0912 - one case for each proof
    names: tuple[str, ...],
    segments: int,
    replicas: int | None,
    repairs: tuple[str, ...],
    protocol_name: str | None,
    wants_contracts: bool,
    mode: str | None,
    is_verbose: bool,
    defect: str | None,
    timeout: float,
    jobs: int | None,
    is_edited: bool,
    records: bool,
    is_uniform: bool,
    runs: int,
    fresh: bool,
    is_listed: bool,
    without: tuple[str, ...],
    scripts: Path | None,
    form: Format,
    junit: Path | None = None,
    markdown: Path | None = None,
) -> int:
    """Use the Z3 solver to prove that no step violates an invariant, for all offsets and sizes.

    By default, the command proves the contracts of the documented protocol's calls, and lists the
    properties that follow. Add --protocol today for today's Malachi, or --repaired --contracts for
    our repairs and the theorem on reading. A NAME is a property such as S12, or an invariant.

    With --protocol target, the command proves that the target protocol never loses an acknowledged
    record, even if a disk is lost. This takes about four CPU minutes, and the result is not cached.
    To run only a part of this proof, name roles or events, such as `store` or `Tail`, instead of
    invariants.

    With --repaired, the command proves that the repaired protocol never loses an acknowledged
    record when frontends update their cached metadata as they do in production (the mode `raft`).
    With --mode raft, it tries the same proof on the documented protocol. That proof fails, and the
    report names the known bugs that are responsible.

    Each proof of Malachi's protocols takes up to 3 minutes on two cores. If a step can violate an
    invariant, the report shows a state in which that happens. What the solver cannot decide never
    counts as proved.
    """
    workers = jobs or min(2, cores())
    is_fresh = fresh or scripts is not None
    if protocol_name == "target":
        if mode or is_listed or without:
            raise CommandError("--mode, --list and --without are not for the target: drop them")
        if wants_contracts:
            raise CommandError("the target has no proof of contracts: drop --contracts")
        folder = prepare_smtlib_folder(scripts)
        asked = ProofSetup(segments, timeout, scripts=folder, replicas=replicas or REPLICAS)
        chosen = TargetOptions(is_edited, records, is_uniform, runs, is_verbose)
        prove_target = OPTIONS.part("prove --protocol target")
        conclusion = prove_target(names, asked, defect, workers, form, chosen)
        return write_ci_files(junit, markdown, conclusion)
    source = click.get_current_context().get_parameter_source("segments")
    is_sized = source is not click.core.ParameterSource.DEFAULT
    if protocol_name in NAMED:
        if NAMED[protocol_name] != NEWEST:
            raise CommandError("only the newest release has contracts: write --protocol today")
        protocol_name = "today"
    if wants_contracts or protocol_name == "today":
        if is_listed or is_sized or replicas:
            raise CommandError(
                "the contracts are proved with fixed bounds: drop --list, --segments and --replicas"
            )
        wants_contracts = True
    if wants_contracts or not (repairs or mode or is_listed or is_sized or replicas):
        from malachi_model.checker.prove.reports import contracts  # noqa: PLC0415 - the other proofs start sooner

        kept = repairs_without(repairs, without)
        changed = exact_defect_name(defect) if defect else None
        claims = CLAIMS["repaired" if repairs else protocol_name or "documented"]
        asked = ProofSetup(timeout=timeout, scripts=prepare_smtlib_folder(scripts), repairs=kept)
        is_variant = bool(changed or (repairs and len(kept) < len(REPAIRS)))
        proof = contracts.ContractProof(claims, asked, changed)
        selected = contracts.ContractOptions(
            [*map(contract_named, names)], is_edited, records, is_uniform, is_verbose, is_variant
        )
        conclusion = contracts.report_contracts(proof, selected, workers, form)
        return write_ci_files(junit, markdown, conclusion)
    if is_edited or records or is_uniform:
        raise CommandError(
            "--edited, --record and --assume-uniform need --contracts or --protocol target"
        )
    if repairs or mode:
        if names or is_listed:
            raise CommandError(
                "in the mode raft the invariants are proved together: drop INVARIANT and --list,"
                " and see them with -v"
            )
        kept = repairs_without(repairs, without)
        changed = None if defect is None else exact_defect_name(defect)
        folder, copies = prepare_smtlib_folder(scripts), replicas or REPLICAS
        asked = ProofSetup(segments, timeout, scripts=folder, repairs=kept, replicas=copies)
        results = prove_all(asked, changed, workers, is_fresh=is_fresh)
        conclusion = report_durability(results, asked, changed, form, is_verbose=is_verbose)
        return write_ci_files(junit, markdown, conclusion)
    if is_sized or replicas:
        raise CommandError("--segments and --replicas are for an inductive proof: add --repaired")
    if junit or markdown:
        raise CommandError("--list gives no verdict: drop --junit and --markdown")
    list_invariants(names, form)
    return Exit.OK
