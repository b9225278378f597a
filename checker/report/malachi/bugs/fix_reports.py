"""Says in words and in JSON what the check of a bug's fixes has found."""

from collections.abc import Iterable, Iterator, Sequence

from malachi_model.checker.model.malachi.bugs.bugs import BUGS, Bug
from malachi_model.checker.model.malachi.fixes.fix_options import (
    FixOption,
    Results,
    cases_of,
    change_sets_of,
    closed_and_open,
    options_of,
    recommended_option,
    scripts_of,
    untried_counterexamples,
    why_unsafe,
)
from malachi_model.checker.model.malachi.fixes.fix_results import FixResult, Harm
from malachi_model.checker.support.wording import counted

HARMS = {
    Harm.LOSS: "an acknowledged record is lost or hidden",
    Harm.WRONG_ANSWER: "a client gets a wrong answer",
    Harm.OUTAGE: "requests still fail after all faults have ended",
    Harm.ERRORS: "a request fails",
    Harm.RETENTION: "records outlive their retention limit",
}


def harms_in_words(harms: Iterable[Harm]) -> str:
    """Describe the worst of some kinds of harm."""
    present = set(harms)
    return next((HARMS[harm] for harm in Harm if harm in present), "no client is harmed")


def _changes_in_words(changes: Sequence[str]) -> str:
    return ", then ".join(
        f"fix A of the bug `{name}`" if name in BUGS else f"the repair `{name}`" for name in changes
    )


def _case_name(bug: Bug, case: str, *, has_ids: bool) -> str:
    """Name a case after its script. A report for Malachi's maintainers has no ids of ours."""
    if case == bug.name:
        return "the bug's example"
    script = scripts_of(bug)[case]
    return f"{case} `{script}`" if has_ids and bug.protocol_bug else f"`{script}`"


def cases_in_words(bug: Bug) -> str:
    """Return what the names of a bug's cases mean, or nothing if no verdict uses such a name."""
    scripts = scripts_of(bug)
    if not (scripts and change_sets_of([bug])):
        return ""
    names = ", ".join(f"`{each}`" for each in scripts.values())
    first = cases_of(bug)[next(iter(scripts))]
    return (
        "A case is a script for our model that triggers the bug in one way. This bug has"
        f" {counted(len(scripts), 'case')}: {names}. To see a case's run, put its name into"
        f" `malachi-model check {first}`."
    )


def _contents_sentence(option: FixOption) -> str:
    """Say which changes are checked as an option."""
    if option.changes == (option.bug.name,):
        where = f"local fix in `{option.bug.fix_in}`" if option.bug.fix_in else "workaround"
        return f"Option {option.letter} is the {where}."
    verb = "includes what it builds on, so it is" if option.changes[1:] else "is"
    return f"Option {option.letter} {verb} {_changes_in_words(option.changes)}."


def _result_sentences(bug: Bug, result: FixResult, *, has_ids: bool) -> Iterator[str]:
    """Yield whether some changes do harm, what they close and leave, and what they cost."""
    if result.harms:
        yield f"UNSAFE. In some run {harms_in_words(result.harms)}, but not without the change."
    else:
        yield "this check found no added harm."
    closed, left = closed_and_open(bug, result)
    if closed:
        yield f"It closes {', '.join(_case_name(bug, it, has_ids=has_ids) for it in closed)}."
    for case in left:
        story = f": {bug.protocol_bug.variants[case]}" if bug.protocol_bug else ""
        yield f"It leaves {_case_name(bug, case, has_ids=has_ids)} open{story}."
    if not cases_of(bug):
        yield "No client sees this bug, so the check cannot show that it ends."
    for cost in result.costs:
        yield f"Its cost: in some run {HARMS[cost]}, but not without the change."


def option_verdict(option: FixOption, results: Results, *, has_ids: bool = True) -> str:
    """Return a paragraph on an option alone, and on the option with what it needs first."""
    if option.not_checked:
        return f"Not checked, because {option.not_checked}."
    bug = option.bug
    sentences = [_contents_sentence(option), "Checked with no other change:"]
    sentences += _result_sentences(bug, results[option.alone], has_ids=has_ids)
    if option.needs_first:
        sentences.append(f"Before it or with it, adopt {_changes_in_words(option.needs_first)}.")
        sentences.append("Checked with that:")
        sentences += _result_sentences(bug, results[option.with_prerequisites], has_ids=has_ids)
    if option.warning:
        sentences.append("But it is UNSAFE in a run outside this check, as its warning says.")
    return " ".join(sentences)


def recommendation(bug: Bug, results: Results) -> str:
    """Return which option to choose, what has to come first, and what then remains."""
    option = recommended_option(bug, results)
    if option is None:
        if change_sets_of([bug]):
            return "None, because each checked option does harm or does not help in our model."
        return "None that we have checked. Option A rests on our reading of the source."
    first = (
        f", but not before {_changes_in_words(option.needs_first)}" if option.needs_first else ""
    )
    said = (
        f"{option.letter}{first}. That is the smallest fix that helps and has shown no harm so far."
    )
    closed, left = closed_and_open(bug, results[option.with_prerequisites])
    if left:
        said += f" It closes only {len(closed)} of the bug's {len(closed) + len(left)} cases."
    if untried := untried_counterexamples(bug):
        said += f" We did not try it on {counted(len(untried), 'further variant')} of the bug."
    return said


def pull_request_sentences(bug: Bug, results: Results) -> Iterator[str]:
    """Yield which option a pull request applies, and what has to be merged first."""
    option = recommended_option(bug, results)
    if option is None:
        yield f"Recommended option: {recommendation(bug, results)}"
        return
    yield f"This applies option {option.letter}. {_contents_sentence(option)}"
    if option.needs_first:
        first = _changes_in_words(option.needs_first)
        yield f"It is unsafe alone. Before it or with it, merge {first}."


def what_was_tried(bug: Bug, results: Results, *, has_ids: bool = True) -> str:
    """Return a paragraph on how a bug's fixes were checked, or nothing if none was."""
    checked = [results[changes] for changes in change_sets_of([bug])]
    if not checked:
        return ""
    counts = [result.random_runs for result in checked if Harm.LOSS not in result.harms]
    said = (
        "We compared our model of today's Malachi with and without each checked option: in every"
        " interleaving of the known bugs' scripts (their cases), in a search of two operations on"
        " four small clusters, in the runs that any fix has made worse, and, until one lost a"
        f" record, in {counted(min(counts, default=0), 'random run')} or more. Harm means a loss,"
        " a wrong answer or a lasting outage. Options have passed this check and done harm in other"
        " runs."
    )
    if untried := untried_counterexamples(bug):
        said += (
            f" We did not try {counted(len(untried), 'further variant')} of this bug, which a fix"
            " may leave open. The check needs a script that makes the calls as today's Malachi"
            " does, and our model shows such a variant only in the documented protocol."
        )
        if has_ids:
            said += f" `malachi-model findings {bug.name} --all` describes {', '.join(untried)}."
    return said


def fix_facts(bug: Bug, results: Results) -> dict[str, str]:
    """Return the paragraphs on the check of a bug's fixes, by heading."""
    facts = {
        "Cases": cases_in_words(bug),
        **{f"Check of {it.letter}": option_verdict(it, results) for it in options_of(bug)},
        "Why unsafe": why_unsafe(bug),
        "Recommended": recommendation(bug, results),
        "What we tried": what_was_tried(bug, results),
    }
    return {heading: text for heading, text in facts.items() if text}


def fixes_json(bugs: Iterable[Bug], results: Results) -> list[dict[str, object]]:
    """Return a JSON object for each option of these bugs."""
    return [_option_json(option, results) for bug in bugs for option in options_of(bug)]


def _option_json(option: FixOption, results: Results) -> dict[str, object]:
    """Return a fix with the results of its checks: alone, and with what it needs first."""
    checks = []
    for changes in option.change_sets:
        result = results[changes]
        closed, left = closed_and_open(option.bug, result)
        checks.append(
            {
                "changes": sorted(changes),
                "is_safe": not (result.harms or option.warning),
                "closes": closed,
                "leaves_open": left,
                "not_tried": untried_counterexamples(option.bug),
                "harms": dict(result.harms),
                "costs": list(result.costs),
                "random_runs": result.random_runs,
            }
        )
    return {
        "bug": option.bug.name,
        "option": option.letter,
        "is_recommended": option == recommended_option(option.bug, results),
        "needs_first": list(option.needs_first),
        "not_checked": option.not_checked,
        "checks": checks,
    }
