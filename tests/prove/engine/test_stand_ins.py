"""Each symbolic stand-in of the provers does what the real value does, or refuses.

A `Valuation` gives each unknown a random value. A *pair* is a stand-in and the real value that it
has then. Random expressions are evaluated on both. A stand-in may explore several answers, and then
the real one has to be among them. To test a new stand-in, add a function with `@pair`.
"""

# ruff: noqa: SLF001 - private stand-ins are tested too

import random
import re
from dataclasses import fields, is_dataclass, replace
from functools import cache
from importlib import import_module
from itertools import islice
from pkgutil import walk_packages
from types import SimpleNamespace

import pytest
import z3

from malachi_model.checker import prove
from malachi_model.checker.invariants.projection import listing_in, seen_by
from malachi_model.checker.prove.contracts import arbitrary, streams
from malachi_model.checker.prove.engine import integers, stand_ins
from malachi_model.checker.prove.engine.paths import Draw, ExcludedError, using_draw
from malachi_model.checker.prove.engine.proxies import StandIn
from malachi_model.checker.prove.repaired import (
    coordinator_steps,
    frontend_steps,
    lemma,
    scenes,
    symbols,
)
from malachi_model.checker.rules.first_topic import BROKERS, RANGE, TOPIC, first_view, segment_of
from malachi_model.extensions.target import prove as target_proof
from malachi_model.extensions.target.prove.symbolic import lazy, names, records
from malachi_model.reference import frontend
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.store import Latch, Log
from malachi_model.reference.vnodes import DEFAULT_VNODE, metadata_of
from malachi_model.spec.commands import DeleteSegment
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import RangeId, Record, Roll, Segment, SegmentId

OTHER = RangeId(TOPIC, 1)
SEGMENT = SegmentId(RANGE, 0)


class Valuation(Draw):
    """Takes the one execution path that its values lead to."""

    def __init__(self, seed):
        super().__init__()
        self.dice = random.Random(seed)
        self.values, self.picks = {}, {}
        self.free = 0
        """Its bits make the choices that the valuation leaves open."""

    def number(self, name, low=-3, high=6):
        """Return a new unknown, and its value."""
        self.values[name] = self.dice.randint(low, high)
        return integers.unknown(name), self.values[name]

    def flag(self, name):
        """Return the option, 0 or 1, that the choice with this name takes."""
        return self.picks.setdefault(name, self.dice.randrange(2))

    def integer(self, name, at_least=None):  # noqa: ARG002 - the pair has chosen the value
        """Return the unknown with this name."""
        return integers.unknown(name)

    def pick(self, name, options):
        """Return the option that `flag` has chosen, or else the one that `free` gives."""
        if name in self.picks:
            return options[self.picks[name]]
        self.free, taken = divmod(self.free, len(options))
        return options[taken]

    def decide(self, atom):
        """Return whether a comparison holds for this valuation's values."""
        terms = {name: self.term(name[1:]) for name, _ in atom.parts if name[0] == integers.TERM}
        return atom.is_true(self.values | terms)

    def term(self, text):
        """Evaluate an SMT-LIB term."""
        for name, value in self.values.items():
            text = text.replace(f"|{name}|", integers.smt_literal(value))
        return z3.simplify(z3.parse_smt2_string(f"(assert (<= {text} 0))")[0].arg(0)).as_long()

    def quotient(self, number, divisor):
        """Divide an unknown's value."""
        return integers.value_of(number, self.values) // divisor


def templates(text):
    """Split expressions. `A` is the value, `b` one of its kind, and `i` and `j` are integers."""
    return [each.strip() for line in text.strip().splitlines() for each in line.split(";")]


VALUE = re.compile(r"\bA\b")
ANY = templates("""
    A; bool(A); A or 7; A == b; b == A; A != b; b != A; A == a; A in (b,); A == None; A != ()
    A == (); A == b''; A == ''; A == 0; A == 1.0; A == frozenset(); A == Map(); A == {}
    isinstance(A, real); isinstance(A, list); shape(A); len(A); text(A); A < b; A >= b; b < A
    A <= b; A + b; b + A; A - b; b - A; A | b; b | A; A & b; b & A; A ^ b; A[i]; A[0]; A[-1]
""")
HASHED = templates("A in {b}; len({A, b})")
NUMBERS = templates("""
    -A; abs(A); A * i; A // i; A % i; A & 3; A & i; A ^ 4; A << 2; A >> 1; A ** 2; A / 2; ~A
    max(A, b); A in range(2, 5); A < 1.5; int(A); A.bit_length(); (1, 2, 3)[A]; divmod(A, 2)
""")
SLICES = templates("""
    A[i:]; A[:i]; A[i:j]; A[::-1]; A[::2]; A[:100]; A + (); () + A; A + []; A * 2
    tuple(reversed(A)); A[:i] + A[i:] == A; A[:1] == A[1:2]; b[0] in A; A.count(b[0])
""")
LOOPS = templates("sorted(A); set(A); frozenset(A); len([*A]); any(True for _ in A)")
SETS = templates("""
    member in A; stranger in A; A - {member}; A - {stranger}; A - set(RANGE); A - [member]
    A | {member}; A | {stranger}; A | set(); A | [member]; {member, stranger} - A; {stranger} | A
    A.union(b); A.isdisjoint(b); A.issubset(b); frozenset({member}).difference(A); A.copy()
""")
MAPS = templates("""
    A.get(RANGE); A.get(OTHER, i); A[RANGE]; RANGE in A; OTHER in A; A.set(RANGE, i)
    A.set(OTHER, i); A.delete(RANGE); A.update({}); A.update(b); b.update(A); Map(A); dict(A)
    {**A}; sorted(A.items()); sorted(A.keys()); sorted(A.values()); A.pop(RANGE); A.copy()
    (A.get(RANGE, 0), A.get(RANGE, -1), A.get(RANGE, 'none'))
""")
TEXTS = templates("""
    A == 'a'; A == b'a'; 'a' < A; 'a' < A < 'c'; A.startswith('a'); 'a' in A; A.upper()
    A.decode(); bytes(A); b''.join([A]); [*A]; A[1:]
""")
PAIRS = {}


def pair(*operations, **constants):
    """Register a function that returns a stand-in and its real value, with what to try on them."""

    def register(make):
        PAIRS[make.__name__] = make, [*ANY, *operations], constants
        return make

    return register


@pair(*NUMBERS, *HASHED)
def number(valuation, name):
    return valuation.number(name)


@pair(*NUMBERS, *HASHED, "A > 100", "A <= 5")
def few(valuation, _name):
    length = valuation.dice.randrange(5)
    return lazy.Few(length), length


@pair(*MAPS, *LOOPS)
def late_map(valuation, name):
    unknown, value = valuation.number(name)
    keys = [RANGE] * valuation.flag(name)
    stand_in = arbitrary.late(Map, name, lambda: Map(dict.fromkeys(keys, unknown)))
    return stand_in, Map(dict.fromkeys(keys, value))


@pair(*SLICES, *LOOPS, *HASHED)
def late_tuple(valuation, name):
    real = tuple(valuation.dice.sample(BROKERS, valuation.dice.randrange(4)))
    return arbitrary.late(tuple, name, lambda: real), real


@pair(*SETS, *LOOPS, *HASHED, "A - {member}", member=RANGE, stranger=OTHER)
def late_set(valuation, name):
    real = frozenset([RANGE] * valuation.flag(name))
    return arbitrary.late(frozenset, name, lambda: real), real


@pair(*SLICES)
def read_reply(valuation, name):
    (first, start), (count, length) = (
        valuation.number(name),
        valuation.number(f"{name}.count", 1, 4),
    )
    run = stand_ins.AnyRun(None, b"", offset=first, count=count)
    return streams._Reply([run]), tuple(numbered(start, length))


@pair(*MAPS, *LOOPS)
def lazy_map(valuation, name):
    unknown, value = valuation.number(name)
    has_entry = valuation.flag(name)
    stand_in = stand_ins.lazy_map(name, RANGE, lambda _: unknown if has_entry else None)
    return stand_in, Map({RANGE: value} if has_entry else {})


@pair(*MAPS, *LOOPS)
def counter(valuation, name):
    # Without an entry, the unknown is 0, which is the first default that `MAPS` asks for.
    has_entry = valuation.flag(f"it has {name}")
    real = Map({RANGE: valuation.number(name)[1]} if has_entry else {})
    return lemma.any_value("offsets", name), real


@pair(*MAPS, *LOOPS)
def maybe_forgotten(valuation, name):
    unknown, value = valuation.number(name)
    real = Map({} if valuation.flag(name) else {RANGE: value})
    return lemma.MaybeForgotten(name, Map({RANGE: unknown})), real


def view_with(segment):
    """A view that lists one segment."""
    view = first_view()
    listed = replace(metadata_of(view, TOPIC), segments=Map({segment_of(0): segment}))
    return replace(view, vnodes=view.vnodes.set(DEFAULT_VNODE, listed))


@pair(*LOOPS, "Map(A)", "A.update(b)")
def view_of_a_reply(valuation, name):
    view = view_with(Segment(RANGE, BROKERS, valuation.flag(name)))
    scene = SimpleNamespace(view=lambda _: view)
    return frontend_steps._LazyReplyView(scene, name, first_view()), view.vnodes


@pair(*SLICES, *LOOPS, *HASHED, "A.index('b1')")
def lazy_tuple(valuation, name):
    options = [tuple(valuation.dice.sample(BROKERS, valuation.dice.randrange(4))) for _ in range(2)]
    return stand_ins.lazy_tuple(name, options), options[valuation.flag(name)]


@pair(*SETS, *LOOPS, *HASHED, member=RANGE, stranger=OTHER)
def lazy_ranges(valuation, name):
    has_range = valuation.number(name, 0, 1)[1]
    return stand_ins.LazyRanges(name, RANGE), frozenset([RANGE] * has_range)


@pair(*SETS, *LOOPS, member=OTHER, stranger=RANGE)
def marks_of_any_range(valuation, name):
    valuation.values[str(lemma.RANGE.seq)] = OTHER.seq
    has_range = valuation.number(name, 0, 1)[1]
    return lemma.any_value("guessed", name), frozenset([OTHER] * has_range)


@pair(*SETS, *LOOPS, *HASHED, member=1, stranger=9)
def any_set(valuation, name):
    members = (broker for broker in (1, 2) if valuation.flag(f"{name} has b{broker}"))
    return lazy.AnySet(name, (1, 2)), frozenset(members)


@pair(*SETS, *LOOPS, member=1, stranger=9)
def reiterable(valuation, _name):
    members = frozenset(valuation.dice.sample((1, 2), valuation.dice.randrange(3)))
    return coordinator_steps._Reiterable(members.__iter__), members


@pair(*LOOPS, "[broker in A for broker in sorted(a)]", "len(set(A) - set(a))")
def any_subset(valuation, name):
    brokers = tuple(symbols.AnyBroker(name, place) for place in (1, 2))
    members = (f"b{place}" for place in (1, 2) if valuation.flag(f"{name} {place}"))
    scene = SimpleNamespace(draw=valuation, may=valuation.flag)
    return scenes.AnySubset(scene, name, brokers), frozenset(members)


@pair(*TEXTS, "A == 'b1'", "len({A, a})")
def any_broker(valuation, name):
    unknown, value = valuation.number(name, 1, 3)
    return symbols.AnyBroker(name, unknown), f"b{value}"


@pair(*TEXTS, *HASHED)
def any_string(valuation, name):
    texts = ("", "a", "b", "ab", b"", b"a")
    real = valuation.dice.choice(texts)
    valuation.values[name] = names.code_of(real)
    return names.AnyString(integers.unknown(name), texts, type(real)), real


@pair(*TEXTS, *HASHED)
def name_of_a_topic(valuation, _name):
    real = valuation.dice.choice("abt")
    return names.Name(real), real


@pair(*TEXTS, *HASHED)
def blob(valuation, name):
    unknown, size = valuation.number(name, 0, 2)
    return stand_ins.Blob(unknown), name.encode() * size


@pair(*HASHED, "A.fence_sent_at", "replace(A, start_offset=i)", "replace(A, fence_sent_at=None)")
def lazy_roll(valuation, name):
    unknown, value = valuation.number(name, 0, 1)
    roll = Roll(RANGE, SEGMENT, "b1", 0, value)
    return stand_ins.lazy_roll(roll, name, lambda _: unknown), roll


@pair(*HASHED, "A.end", "copy(A, end=i)", "copy(A, size=1)", copy=lazy.lazy_replace)
def lazy_dataclass(valuation, name):
    unknown, value = valuation.number(name, 0, 1)
    return lazy.Lazy(Latch, {"end": lambda: unknown}, {"byte_size": 1}), Latch(value, 1)


@pair("A.end", "A.latch", "A.fenced", "replace(A, start=i)")
def lazy_log(valuation, name):
    real = Log(0, latch=Latch(0, 0) if valuation.flag(name) else None)
    return symbols.LazyLog(Log(0), lambda: real), real


@pair(
    *templates("A.next_offset; copy(A, counter=i); copy(A, is_retired=True); copy(A, size=1)"),
    copy=stand_ins.lazy_replace,
)
def lazy_seen(valuation, name):
    dice = valuation.dice
    front = replace(
        frontend.open(brokers=BROKERS),
        offsets=Map({RANGE: valuation.flag(name)}),
        journal=(DeleteSegment(SegmentId(dice.choice((RANGE, OTHER)), 0)),),
        unrecovered=frozenset([dice.choice((RANGE, OTHER))]),
    )
    range_id = dice.choice((RANGE, RANGE, OTHER))
    return stand_ins.lazy_seen_by(front, range_id), seen_by(front, range_id)


@pair("replace(A, migrating=frozenset('t')) == A")
def any_metadata(valuation, name):
    valuation.made["scene"] = SimpleNamespace(assumed=[])
    segments = Map({SEGMENT: Segment(RANGE, BROKERS, valuation.dice.randrange(2))})
    given = {"segments": segments} if valuation.flag(name) else {}
    return symbols.AnyMetadata(**given), Metadata(**given)


def numbered(first, count):
    """Return records that differ only in their offsets."""
    return tuple(Record(None, b"", offset=offset) for offset in range(first, first + count))


def stretches(valuation, name, least=0):
    """Return up to two runs, each as its first offset and unknown length, and their records."""
    runs, real = [], ()
    for place in range(valuation.dice.randint(1, 2)):
        unknown, count = valuation.number(f"{name}{place}", least, 3)
        first = 20 * "ab".index(name) + 10 * place
        runs.append((first, unknown))
        real += numbered(first, count)
    return runs, real


@pair(*SLICES)
def run_tuple(valuation, name):
    runs, real = stretches(valuation, name)
    values = (stand_ins.AnyRun(None, b"", offset=first, count=count) for first, count in runs)
    return stand_ins.tuple_of_runs(values), real


CONDITIONS = templates("""
    r.offset < i; r.offset >= i; r.offset == i; r.offset != 1.0; r.offset; n % 2 == 0; n & 1
    n % i; n - 1 <= j; r.offset == n; r.offset + n > 2; isinstance(n, int); i > n; n in (1, 2)
""")


@pair(
    *SLICES,
    *(f"tuple(r for n, r in enumerate(A) if {condition})" for condition in CONDITIONS),
    tuple=symbols._tuple_or_run_list,
    enumerate=symbols._symbolic_enumerate,
)
def run_list(valuation, name):
    runs, real = stretches(valuation, name)
    return symbols.RunList(
        *(symbols.record_run(first, count, first) for first, count in runs)
    ), real


@pair(*SLICES, "A[0] == A[0]", "A[i].key", "A[i].value", "isinstance(A[0], Record)")
def pieces(valuation, name):
    runs, real = stretches(valuation, name)
    contents = SimpleNamespace(key_of=lambda _: None)
    return records.Records(contents, *(records.Piece(SEGMENT, *run) for run in runs)), real


@pair(*SLICES, "member in A", "A.index(member)", member=numbered(11, 1)[0])
def requests(valuation, name):
    def find(piece, request):
        place = request.offset - piece.first
        return place if 0 <= place < piece.length else None

    runs, real = stretches(valuation, name)
    contents = SimpleNamespace(find=find)
    return records.Requests(contents, *(records.Piece(SEGMENT, *run) for run in runs)), real


def meaning(value, valuation):  # noqa: C901, PLR0911, PLR0912 - one case for each stand-in
    """Return what a result means in a valuation, in a form that compares by content."""

    def of(part):
        return meaning(part, valuation)

    def offsets(runs):
        return tuple(of(record) for run in runs for record in numbered(*map(of, run)))

    match value:
        case integers.Number():
            return integers.value_of(value, valuation.values)
        case names.AnyString():
            return value.real_type, of(value.code)
        case symbols.AnyBroker():
            return of(f"b{of(value.number)}")
        case stand_ins.Blob():
            return of(str(value.size).encode() * of(value.size))
        case str() | bytes():
            return (str if isinstance(value, str) else bytes), names.code_of(value)
        case records.Run():
            return offsets((piece.first, piece.length) for piece in value.pieces)
        case records.Chunk():
            return "record", of(value._piece.first)
        case symbols.RunList():
            return of(value.runs)
        case tuple() if any(isinstance(each, Record) for each in value):
            return offsets((symbols.first_offset(it), getattr(it, "count", 1)) for it in value)
        case Record():
            return "record", of(value.offset)
        case tuple() | list():
            return tuple(map(of, value))
        case set() | frozenset():
            return frozenset(map(of, value))
        case Map() | dict():
            return frozenset(map(of, value.items()))
    if is_dataclass(value.__class__):
        return tuple(of(getattr(value, each.name)) for each in fields(value.__class__))
    return value


# These run as a module of the reference would, because a stand-in tells the checker its text.
HELPERS = """
def shape(value):
    match value:
        case []:
            return "empty"
        case [*_]:
            return "a sequence"
        case {}:
            return "a mapping"

def text(value):
    return f"{value}".split("(", 1)[-1]  # without the name of the class
"""
REFERENCE = {"__name__": "malachi_model.reference.probe", "len": stand_ins.symbolic_len}
REFERENCE |= {"Map": Map, "Record": Record, "RANGE": RANGE, "OTHER": OTHER, "replace": replace}
exec(HELPERS, REFERENCE)  # noqa: S102 - the text above
REFUSED = "refused"


@cache
def compiled(expression):
    return compile(expression, "probe", "eval")


def outcome(expression, given, valuation):
    """Return the meaning of an expression, the class of its error, or `REFUSED`."""
    try:
        value = eval(compiled(expression), REFERENCE | given)  # noqa: S307 - of our templates
    except integers.NotSymbolicError, TypeError, AttributeError:
        return REFUSED  # none of these lets a proof pass
    except (LookupError, ValueError, ArithmeticError, ExcludedError) as error:
        return type(error)
    return meaning(value, valuation)


def outcomes(kind, expression, seed, free):
    """Return what an expression gives on the stand-ins, and on the real values."""
    make, _, constants = PAIRS[kind]
    valuation = Valuation(seed)
    valuation.free = free
    with using_draw(valuation), integers.deciding(valuation), symbols.symbolic_ids():
        pairs = {name: make(valuation, name) for name in "ab"}
        pairs |= {name: valuation.number(name) for name in "ij"}
        real = constants | {name: both[1] for name, both in pairs.items()}
        real["real"] = type(real["a"])
        symbolic = {name: pairs[name][0] for name in ("a", *valuation.dice.sample("bij", 2))}
        return outcome(expression, real | symbolic, valuation), outcome(expression, real, valuation)


@pytest.mark.slow_except("lazy_ranges")
@pytest.mark.filterwarnings("ignore:Bitwise inversion")  # a drawn expression may be ~(a < b)
@pytest.mark.parametrize("kind", PAIRS)
def test_a_stand_in_does_what_the_real_value_does_or_refuses(kind):
    dice, operations = random.Random(kind), PAIRS[kind][1]
    nested = (
        VALUE.sub(f"({dice.choice(operations)})", dice.choice(operations)) for _ in range(600)
    )
    wrong, answered = {}, set()

    for seed, template in enumerate([*operations * 12, *nested]):
        expression = VALUE.sub("a", template)
        paths = (outcomes(kind, expression, seed, free) for free in range(16))
        agreed = [*islice((found for found, real in paths if found in (real, REFUSED)), 1)]
        if not agreed:
            wrong[expression] = seed, outcomes(kind, expression, seed, 0)
        elif agreed != [REFUSED]:
            answered.add(template)

    assert not wrong
    assert len(answered & {*operations}) >= 10, "a stand-in that refuses everything proves nothing"


@pytest.mark.slow
def test_every_stand_in_of_the_provers_is_compared():
    modules = (
        import_module(it.name)
        for package in (prove, target_proof)
        for it in walk_packages(package.__path__, f"{package.__name__}.")
    )
    classes = {
        value
        for module in modules
        for value in vars(module).values()
        if isinstance(value, type) and value.__module__ == module.__name__
    }
    posing = {
        kind
        for kind in classes
        if issubclass(kind, StandIn | stand_ins.RunTuple) or "__class__" in vars(kind)
    }
    made = (make(Valuation(seed), "a")[0] for make, _, _ in PAIRS.values() for seed in range(5))
    with symbols.symbolic_ids():
        compared = {base for value in made for base in type(value).__mro__}

    # These two are what `pieces` and `run_list` give for an index, and in a loop.
    assert posing - compared == {records.Chunk, symbols._Consecutive}


@pytest.mark.parametrize("range_id", [RANGE, OTHER])
def test_the_cached_listing_is_that_of_the_range_that_was_asked_for(range_id):
    view = view_with(Segment(RANGE, BROKERS, 0))

    assert stand_ins.cached_listing(view, range_id) == listing_in(view, range_id)
