"""What a user has asked `check` for, and the one table of the options that do not go together."""

from collections.abc import Collection
from dataclasses import dataclass, field, fields
from itertools import product
from pathlib import Path
from typing import Any, Literal, NamedTuple

from malachi_model.checker.scope_files.scope_levels import Level
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.shards import Shard

SYMBOLIC, PAST_BUGS = "--data symbolic", "--past-known-bugs"
NAMED = "a named SCOPE"
FIXED = "the setting `fixed`"
FIXED_EVERYWHERE = "the setting `fixed` outside the machine"
WITH_EVERYWHERE = "--with outside the machine"
"""The last two apply unless all scopes are budgets."""


class Conflict(NamedTuple):
    """None of `these` has a meaning together with any of `those`."""

    these: tuple[str, ...]
    those: tuple[str, ...]
    reason: str


QUESTIONS = ("--invariant", "--leads-to", "--reach")
OWN_CODE = ("--with", *QUESTIONS, "--adapter", FIXED)
CONFLICTS = (
    Conflict(
        ("--reach",),
        ("--invariant", "--leads-to", "--without", PAST_BUGS),
        "--reach checks no invariant",
    ),
    Conflict(("--leads-to",), (SYMBOLIC,), "a symbolic search checks no liveness"),
    Conflict(("--adapter",), (SYMBOLIC,), "your frontend takes only real numbers"),
    Conflict(QUESTIONS, (WITH_EVERYWHERE,), "only budgets of the machine take a question"),
    Conflict(
        ("--out", SYMBOLIC),
        (WITH_EVERYWHERE,),
        "only a budget can keep your rules in a case, or run them on unknowns",
    ),
    Conflict(
        ("--with", "--without", SYMBOLIC, "--max-states", "--max-seconds", "--symmetry"),
        (FIXED_EVERYWHERE,),
        "its scripts compare whole runs with and without the fixes",
    ),
    Conflict(("--deep", "--exhaustive"), (NAMED, "--adapter"), "it chooses the scopes itself"),
    Conflict(
        ("--first-seed",),
        (NAMED, "--without", SYMBOLIC, "--adapter"),
        "such a check has no random runs of a cluster",
    ),
    Conflict(
        ("--all-defects",),
        ("--with", "--adapter", FIXED),
        "the seeded defects test the checker, not your code",
    ),
    Conflict(("--record", "--record-rules"), OWN_CODE, "only the code of reference/ is recorded"),
    Conflict(("--record",), (SYMBOLIC, PAST_BUGS), "only a plain search has recorded numbers"),
    Conflict(
        ("--audit", "--all-shortest"),
        (SYMBOLIC, PAST_BUGS, "--reach", "--adapter", FIXED),
        "it repeats a plain search for violations",
    ),
    Conflict(
        ("--checkpoint", "--resume"),
        OWN_CODE,
        "a checkpoint cannot tell whether your code has changed",
    ),
    Conflict(
        ("--checkpoint", "--resume", "--symmetry"),
        (SYMBOLIC, PAST_BUGS),
        "it applies to one plain search",
    ),
    Conflict(
        ("--scheduler", "--shard", "--parts"),
        (*OWN_CODE, SYMBOLIC, PAST_BUGS),
        "a share of the work has only the name of its scope",
    ),
    Conflict(
        ("--spill", "--checkpoint", "--resume"),
        ("--scheduler",),
        "its folder is on this computer",
    ),
)
"""Any pair that is not listed works together."""


def conflict_among(options: Collection[str]) -> str | None:
    """Return why two of these options do not go together, or None."""
    for these, those, reason in CONFLICTS:
        for one, other in product(these, those):
            if one in options and other in options:
                return f"{one} does not go with {other} ({reason}): leave out one"
    return None


def option[Value](name: str, default: Value) -> Value:
    """Declare a field that, unless it has its default, `CONFLICTS` knows by this name."""
    return field(default=default, metadata={"option": name})


@dataclass(frozen=True, kw_only=True)
class Request:
    """The options of one check. `check --help` says what each means."""

    names: tuple[str, ...] = option(NAMED, ())
    level: Level | None = None
    protocol_name: str | None = None
    repairs: tuple[str, ...] = ()
    first_seed: int = option("--first-seed", 0)
    plays_all_defects: bool = option("--all-defects", False)
    config: Path | None = None

    files: tuple[Path, ...] = option("--with", ())
    invariants: tuple[str, ...] = option("--invariant", ())
    leads_to: tuple[tuple[str, str], ...] = option("--leads-to", ())
    conditions: tuple[str, ...] = option("--reach", ())
    without: tuple[str, ...] = option("--without", ())
    has_adapter: bool = option("--adapter", False)

    data: Literal["explicit", "symbolic"] = option(SYMBOLIC, "explicit")
    goes_past_bugs: bool = option(PAST_BUGS, False)
    is_audited: bool = option("--audit", False)
    most_traces: int | None = option("--all-shortest", None)
    is_fail_fast: bool = False
    shrinks_fully: bool = False
    is_fresh: bool = False

    max_states: int | None = option("--max-states", None)
    max_seconds: float | None = option("--max-seconds", None)
    workers: int = 1
    memory: int | None = None
    spill: Path | None = option("--spill", None)
    checkpoint: Path | None = option("--checkpoint", None)
    resume: bool = option("--resume", False)
    symmetry: bool = option("--symmetry", False)
    address: str | None = option("--scheduler", None)
    shard: Shard | None = option("--shard", None)
    parts: int | None = option("--parts", None)

    is_recording: bool = option("--record", False)
    records_rules: bool = option("--record-rules", False)
    skips_proof: bool = False

    form: Literal["text", "json"] = "text"
    is_verbose: bool = False
    folder: Path | None = option("--out", None)
    junit: Path | None = None
    markdown: Path | None = None

    def options(self) -> set[str]:
        """Return the names of the options that are set, as far as `CONFLICTS` may have them."""
        named = (it for it in fields(self) if "option" in it.metadata)
        given = {it.metadata["option"] for it in named if getattr(self, it.name) != it.default}
        return given | {f"--{self.level}"} if self.level else given

    def refuse_conflicts(self, *further: str) -> None:
        """Raise CommandError if two options, or such as `FIXED`, do not go together."""
        if conflict := conflict_among({*self.options(), *further}):
            raise CommandError(conflict)

    @property
    def is_named(self) -> bool:
        """Whether the user has named the scopes."""
        return bool(self.names)

    @property
    def is_symbolic(self) -> bool:
        """Whether batch sizes and offsets are unknowns."""
        return self.data == "symbolic"

    @property
    def has_files(self) -> bool:
        """Whether some option names a Python file of the user's."""
        return bool(self.files or self.invariants or self.leads_to or self.conditions)

    @property
    def is_whole(self) -> bool:
        """Whether the random runs and the self-test come on top of the scopes."""
        return not (self.names or self.without or self.is_symbolic)

    @property
    def is_shared(self) -> bool:
        """Whether the work is split among computers or CI jobs."""
        return bool(self.address is not None or self.shard or self.parts)

    @property
    def is_brief(self) -> bool:
        """Whether no report has a use for the self-test once an invariant is broken."""
        return self.form == "text" and not (self.is_verbose or self.junit or self.is_fail_fast)

    @property
    def engine_options(self) -> dict[str, Any]:
        """The arguments of a search's `Options`, apart from `workers`."""
        names = ("memory", "spill", "checkpoint", "resume", "symmetry")
        return {name: getattr(self, name) for name in names}

    @property
    def is_plain_search(self) -> bool:
        """Whether no option changes how a scope is searched, so that a cached report will do."""
        changes = self.max_states, self.max_seconds, self.is_audited, self.goes_past_bugs
        return not any((*changes, self.is_symbolic, *self.engine_options.values()))

    @property
    def options_of_runs(self) -> str:
        """The options that choose the random runs, each after a space."""
        protocol = "repaired" if self.repairs else self.protocol_name
        given = {
            f" --{self.level}": self.level,
            f" --protocol {protocol}": protocol,
            f" --first-seed {self.first_seed}": self.first_seed,
        }
        return "".join(words for words, value in given.items() if value)
