"""`malachi-model judge`: passes each file to the checker of its kind."""

import shlex
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, get_args

import click

from malachi_model.checker.commands.options import (
    FILE,
    format_option,
    output_option,
    protocol_name_options,
    with_option,
)
from malachi_model.checker.judge.file_verdicts import (
    UNKNOWN_PROTOCOL,
    JudgeOutcome,
    combined_checklist,
)
from malachi_model.checker.judge.inputs import (
    IN_FOLDERS,
    OF_ONE_RUN,
    WORDS,
    FileGroup,
    Input,
    Kind,
    detect_input,
    group_files,
    is_folder,
    is_regular_file,
)
from malachi_model.checker.registry import OPTIONS
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.output import Format, complain, flush_stdout, say, write_json
from malachi_model.checker.support.processes import INTERRUPTED
from malachi_model.checker.support.verdicts import (
    Checklist,
    Untested,
    conclude,
    the_protocol,
)
from malachi_model.checker.support.wording import cut_middle

if TYPE_CHECKING:
    from malachi_model.checker.protocols.protocols import Protocol

KINDS_OF_OPTION: Mapping[str, tuple[Kind, ...]] = {
    **dict.fromkeys(("mapping", "clients", "is_all", "require", "allow_harm"), ("events",)),
    "repairs": ("events", "recording"),
    "is_complete": ("kafka", "jepsen"),
    **dict.fromkeys(("is_told", "folder", "files"), ("case",)),
}
"""Maps each option's parameter name to the kinds of files to which the option applies."""


def known_checks(context: click.Context, option: click.Parameter, names: Sequence[str]) -> object:
    """Return the names that `--require` was given. Raises BadParameter for an unknown one."""
    return [OPTIONS.part("judge --require")(name, option, context) for name in names]


@click.command()
@click.argument("paths", nargs=-1, metavar="FILE...")
@click.option(
    "--kind",
    type=click.Choice(get_args(Kind)),
    metavar="KIND",
    help="Do not detect the kind of each FILE, but read it as this kind:"
    f" {', '.join(get_args(Kind))}.",
)
@click.option(
    "--story", "is_told", is_flag=True, help="For cases, show each step and what it changed."
)
@output_option(
    "--out",
    "folder",
    help="For cases, save each run in this folder as a recording (.jsonl) and as states in the"
    " Informal Trace Format (.itf.json). A run of the machine is also drawn, in SVG and in"
    " Mermaid (.mmd).",
)
@with_option("For cases of the machine, play them with the change of the design in this file.")
@click.option(
    "--complete",
    "is_complete",
    is_flag=True,
    help="For Kafka and Jepsen files, assume that the consumers read to the end, so that a record"
    " that no consumer received counts as lost.",
)
@click.option(
    "--mapping",
    metavar="FILE",
    help="Convert logs of another format into an event log, using this mapping file. The built-in"
    " mapping `otlp` reads OpenTelemetry's JSON.",
)
@click.option(
    "--history",
    "clients",
    type=FILE,
    help="For event logs, find the event that caused each lost, duplicated or reordered record in"
    " this client history.",
)
@click.option(
    "--all",
    "is_all",
    is_flag=True,
    help="For event logs, continue after the first event that the protocol does not allow.",
)
@click.option(
    "--require",
    multiple=True,
    callback=known_checks,
    metavar="CHECK",
    help="For event logs, require only this check, such as `lengths`. The log then passes even if"
    " it lacks the events that other checks need. May be repeated.",
)
@click.option(
    "--allow-harm",
    is_flag=True,
    help="For event logs, do not fail because of lost records, as long as every event follows the"
    " specification.",
)
@protocol_name_options(
    "Check recordings and event logs against Malachi's documented protocol (the default), or that"
    " protocol with all of our repairs. A case names its own protocol, which has to be this one."
)
@click.option(
    "--recorder",
    is_flag=True,
    help="Instead of checking files, print Elixir code that makes Malachi write an event log.",
)
@format_option
def judge(
    paths: tuple[str, ...],
    recorder: bool,
    form: Format,
    **options: Any,  # noqa: ANN401 - each goes to the checker of its kind
) -> Exit:
    """Check files against the specification, and show what is wrong.

    FILE can be a case (the steps of a run), a recording (the calls of one frontend), a history
    (what clients sent and received), or an event log (what the nodes did). It can also be a log of
    Kafka's verifiable producer or consumer, or a history from Jepsen or Maelstrom. The command
    detects the kind of each file from its content. Pass `-` for standard input, or a folder for all
    .toml and .jsonl files below it.

    Several event logs are merged by time and checked as one run, and so are several Kafka logs. If
    you pass files of different kinds, each kind gets its own report, and the verdict at the end is
    the worst of their results.
    """
    if recorder:
        say(OPTIONS.part("judge --recorder")(), nl=False)
        return Exit.OK
    if not paths or "" in paths:
        raise CommandError("name a file to check, a folder, or - for standard input")
    with ExitStack() as stack:
        # Only its mapping can tell that a log of another format holds events.
        kind: Kind | None = options["kind"] or ("events" if options["mapping"] else None)
        groups = group_files(paths, kind, stack)
        refuse_other_protocol(options, groups)
        refuse_unused_options(options, groups)
        if len(groups) == 1 and groups[0].kind:
            return with_heading(groups[0], judge_or_refuse(groups[0], options)).show(form)
        if form == "json" and not any(each.kind for each in groups):
            return show_empty_report(groups, options)
        return judge_and_show_all(groups, options, form)


def refuse_other_protocol(options: Mapping[str, Any], groups: Sequence[FileGroup]) -> None:
    """Raise CommandError if a release or the target is chosen, and a file is of another."""
    if (chosen := options["protocol_name"]) in {None, "documented", "repaired"}:
        return
    from malachi_model.checker.protocols import protocols  # noqa: PLC0415 - logs need none

    for file in (one for group in groups for one in group.inputs):
        own = protocol_of_case(file.content_path) if file.kind == "case" else None
        if own is not None and own != protocols.chosen_protocol(chosen):
            said = f"{file.name} is a case of {the_protocol(own.adjective)}"
            raise CommandError(f"{said}: leave out --protocol {chosen}")
        if file.kind not in {None, "case"}:
            said = f"--protocol {chosen} is for cases, and {file.name} is {WORDS[file.kind][0]}"
            raise CommandError(f"{said}: leave it out")


def refuse_unused_options(options: Mapping[str, Any], groups: Sequence[FileGroup]) -> None:
    """Raise CommandError for an option that applies to none of the files."""
    known = [(each.kind, each.inputs[0]) for each in groups if each.kind]
    for parameter in judge.params if known else ():
        kinds = KINDS_OF_OPTION.get(parameter.name or "")
        is_given = options.get(parameter.name or "")
        if kinds and is_given and not any(each in kinds for each, _ in known):
            meant, (kind, first) = " and ".join(WORDS[each][1] for each in kinds), known[0]
            option = "--repaired or --repairs" if parameter.name == "repairs" else parameter.opts[0]
            said = f"{option} is for {meant}, and {first.name} is {WORDS[kind][0]}"
            if parameter.name == "repairs" and kind == "case":
                cases = [one for each in groups if each.kind == "case" for one in each.inputs]
                if all(has_repairs(each.content_path, options["repairs"]) for each in cases):
                    continue
                if (own := protocol_of_case(first.content_path)) and own.name == "target":
                    raise CommandError(
                        f"{first.name} is a case of the target protocol, which has no repairs:"
                        f" leave out {option}"
                    )
                raise CommandError(f"{said}. {way_to_repair(first.path)}")
            raise CommandError(f"{said}: leave it out")


def protocol_of_case(path: Path) -> Protocol | None:
    """Return the protocol that a case names. For an invalid one, its run will report the error."""
    from malachi_model.checker.json_codecs.terms import MalformedError  # noqa: PLC0415 - as above
    from malachi_model.checker.model.cases import case_files, case_types  # noqa: PLC0415 - as above
    from malachi_model.checker.model.scopes.scopes import scope_named  # noqa: PLC0415 - as above
    from malachi_model.checker.protocols import protocols  # noqa: PLC0415 - logs need none

    try:
        case = case_files.parse(case_files.read(path))
    except MalformedError:
        return None
    if isinstance(case, case_types.ScopeCase):
        scope = scope_named(case.setup.scope)
        return None if scope is None else protocols.protocol_of(scope)
    is_target = isinstance(case, case_types.TargetCase)
    return protocols.chosen_protocol("target" if is_target else "documented")


def has_repairs(case: Path, repairs: Sequence[str]) -> bool:
    """Return whether a case names the protocol with just these repairs."""
    protocol = protocol_of_case(case)
    return protocol is not None and {*protocol.repairs} == {*repairs}


def way_to_repair(case: Path) -> str:
    """Return the sentence that says how to try the repairs on a case."""
    recording = shlex.quote(f"runs/{case.stem}.jsonl")
    return (
        "To see where the repaired protocol behaves differently, record the case and check the"
        f" recording: malachi-model judge {shlex.quote(str(case))} --out runs; malachi-model judge"
        f" {recording} --repaired"
    )


def judge_or_refuse(group: FileGroup, options: Mapping[str, Any]) -> JudgeOutcome:
    """Judge a group of files; if the logs of one run cannot be judged, the error names them all."""
    try:
        return judge_group(group, options)
    except CommandError as error:
        if group.kind not in OF_ONE_RUN or len(group.inputs) == 1:
            raise
        names = ", ".join(each.name for each in group.inputs)
        strays = ", ".join(each.name for each in group.unrecognised_inputs)
        said = f"{error}. Not checked, because a run needs all its logs: {names}"
        advice = f". Leave out or replace {strays}" if strays else ""
        raise CommandError(said + advice, error.code, error.details) from None


def judge_group(group: FileGroup, options: Mapping[str, Any]) -> JudgeOutcome:
    """Judge a group of files, importing only the checker of their kind. Raises CommandError."""
    if group.kind is None:
        raise CommandError(group.inputs[0].refusal)
    own = {name: options[name] for name, kinds in KINDS_OF_OPTION.items() if group.kind in kinds}
    if group.kind == "events":
        return judge_event_logs(group.inputs, own)
    if refusal := next((each.refusal for each in group.inputs if each.refusal), None):
        raise CommandError(refusal)
    if group.kind in IN_FOLDERS:
        from malachi_model.checker.judge import cases, recordings  # noqa: PLC0415 - slow to import

        names = [each.name for each in group.inputs]
        copies = {each.name: each.content_path for each in group.inputs if each.pipe}
        if group.kind == "case":
            return cases.run_cases(names, copies, **own)
        return recordings.replay_recordings(names, copies, **own)
    judge_histories = OPTIONS.part(f"judge --kind {group.kind}")
    outcome: JudgeOutcome = judge_histories(group.inputs, tool=options["kind"], **own)
    return outcome


def judge_event_logs(inputs: Sequence[Input], options: Mapping[str, Any]) -> JudgeOutcome:
    """Judge event logs. Raises CommandError if --mapping was used on another kind of file."""
    begun = {each.path: each.pipe.stream_from_start() for each in inputs if each.pipe}
    judge_logs = OPTIONS.part("judge --kind events")
    outcome: JudgeOutcome = judge_logs([each.path for each in inputs], begun, **options)
    if options["mapping"] and not outcome.content()["events"]:
        regular = (
            detect_input(each.path, ExitStack()) for each in inputs if is_regular_file(each.path)
        )
        refuse_unused_options(options, [FileGroup(each.kind, [each]) for each in regular])
    return outcome


def with_heading(group: FileGroup, outcome: JudgeOutcome) -> JudgeOutcome:
    """Return the outcome with the files' kind in its JSON, and a heading above its text."""
    return replace(
        outcome.with_first_items(map(unrecognised_item, group.unrecognised_inputs)),
        content=lambda: {"kind": group.kind, **outcome.content()},
        lines=(line for part in (group.heading_lines(), outcome.lines) for line in part),
    )


def unrecognised_item(file: Input) -> Untested:
    """Return the item for a file whose kind was not detected."""
    return Untested(file.name, "it is empty, unreadable or of an unknown kind", Exit.USAGE)


def show_empty_report(groups: Sequence[FileGroup], options: Mapping[str, Any]) -> Exit:
    """Report an error for each file of unknown kind, and print an empty JSON event log report.

    A script that expects the report of an event log then gets one even if the log is empty.
    """
    inputs = [one for each in groups for one in each.inputs]
    for each in inputs:
        complain(cut_middle(each.refusal))
    with suppress(CommandError):
        outcome = judge_or_refuse(FileGroup("events", inputs), options)
        return outcome.with_first_items(map(unrecognised_item, inputs)).show("json")
    return Exit.USAGE


def judge_and_show_all(
    groups: Sequence[FileGroup], options: Mapping[str, Any], form: Format
) -> Exit:
    """Judge each group, and print the reports (as one object in JSON) with one verdict on all."""
    entries: list[dict[str, object]] = []
    checklists: list[Checklist] = []
    has_report = False
    for group, result in judge_each(groups, options):
        report, error = None, None
        if isinstance(result, CommandError):
            error = cut_middle(str(result))
            complain(error)
            checklist = refused_checklist(group, result)
        else:
            checklist = result.checklist
            has_report = True
            result.show_details(form)
            if form == "json":
                report = {"schema": f"malachi-model/{result.schema}/1", **result.as_json()}
            else:
                say(f"result: {result.conclusion.verdict.lower()}\n")
                flush_stdout()
        checklists.append(checklist)
        names = [each.name for each in group.inputs]
        code = conclude(checklist).exit_code
        entries.append(
            {"files": names, "kind": group.kind, "exit": code, "report": report, "error": error}
        )
    conclusion = conclude(combined_checklist(checklists))
    if form == "json":
        content = {"exit": conclusion.exit_code, "reports": entries}
        write_json("judge-several", {**content, "conclusion": conclusion.as_json()})
    elif has_report:
        conclusion.show()
    return conclusion.exit_code


def judge_each(
    groups: Sequence[FileGroup], options: Mapping[str, Any]
) -> Iterator[tuple[FileGroup, JudgeOutcome | CommandError]]:
    """Yield each group with its outcome, or with the reason why it was not judged."""
    is_interrupted = False
    for group in groups:
        result: JudgeOutcome | CommandError
        result = CommandError(f"{group.inputs[0].name}: {INTERRUPTED}", Exit.UNFINISHED)
        if not is_interrupted:
            try:
                result = with_heading(group, judge_or_refuse(group, options))
                is_interrupted = result.is_interrupted
            except CommandError as refusal:
                result = refusal
            except KeyboardInterrupt:
                is_interrupted = True
        yield group, result


def refused_checklist(group: FileGroup, error: CommandError) -> Checklist:
    """Return the checklist of files that got an error message in place of a report."""
    reason = "interrupted" if error.code is Exit.UNFINISHED else "an error prevented the check"
    items = [
        Untested(f"files in {file.name}" if is_folder(file.path) else file.name, reason, error.code)
        for file in group.inputs
    ]
    return Checklist(UNKNOWN_PROTOCOL, "the files can be checked", items)
