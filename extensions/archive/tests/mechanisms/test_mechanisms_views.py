"""The models of cached metadata: commands, the journal, late reads and replay.

`commanded` makes a scope without stores. For each frontend, `orders` lists its calls, and
`refreshes` says how often it may read the control plane. `f1.1` is f1's first call, and `o.1` the
operator's. `Reads(0)` means that no read is left or under way.

A *vnode* is a shard of the control plane. A frontend's *journal* has its own recent commands.
"""

import pytest

from malachi_model.checker.model.malachi.scopes.naming import model_named as built
from malachi_model.checker.rules.first_topic import TOPIC
from malachi_model.checker.search import textbook
from malachi_model.checker.search.breadth_first import search
from malachi_model.extensions.archive.mechanisms.calling import commanded
from malachi_model.extensions.archive.mechanisms.formatting import of_calls
from malachi_model.extensions.archive.mechanisms.orders import OTHER, Bind, Commit, Create, Open
from malachi_model.extensions.archive.mechanisms.settings import FaultKind, ScopeSettings
from malachi_model.extensions.archive.mechanisms.variables import CommandResult, Reads
from malachi_model.extensions.archive.scopes.building import build_model
from malachi_model.extensions.archive.scopes.naming import settings_named
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.ranges import committed_offsets
from malachi_model.reference.vnodes import metadata_of, route
from malachi_model.spec.commands import CreateTopic
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Failed, Ok
from malachi_model.spec.vocabulary import Cursor, Group, Offset, PolicyName, VnodeId
from tests.support.searches.stepping import Run


def run(bounds: ScopeSettings) -> Run:
    """A `Run` in the initial state of a model with these bounds."""
    return Run(build_model("by hand", bounds), has_choices=True)


def test_the_two_topics_live_on_two_vnodes() -> None:
    """[RNG-30] Tests of partial reads rely on this: one topic can be read while
    the other cannot.
    """
    view = run(commanded(orders=((),), refreshes=(1,))).control()

    assert [route(view, topic) for topic in (TOPIC, OTHER)] == [VnodeId("v2"), VnodeId("v1")]


def test_a_read_is_as_old_as_its_beginning_when_it_is_installed() -> None:
    """[RFR-3] The operator creates a topic during f1's read, so f1's new view lacks it."""
    walk = run(commanded(orders=((),), operator=(CreateTopic(OTHER, 1),), refreshes=(1,)))

    walk.take("f1 begins to read", "o.1 is done", "f1 refreshes")

    assert OTHER in metadata_of(walk.control(), OTHER).topics
    assert OTHER not in metadata_of(walk.front().view, OTHER).topics


def test_an_own_command_survives_a_read_that_began_before_it() -> None:
    """[RFR-8] f1 creates a topic during its read, and replays that command on the result."""
    walk = run(commanded(orders=((Create(),),), refreshes=(1,)))

    walk.take("f1 begins to read", "f1.1 is called", "f1 refreshes")

    assert OTHER in metadata_of(walk.front().view, OTHER).topics
    assert walk.front().journal == ()


def test_a_read_without_a_vnode_takes_nothing_from_what_is_held() -> None:
    """[RFR-2] The topic's vnode does not answer the read (`way=1`), so f1 keeps
    its cached topic.
    """
    kinds = frozenset({FaultKind.UNREAD})
    walk = run(commanded(orders=((),), refreshes=(1,), faults=1, kinds=kinds))

    walk.take("f1 reads a part", way=1)
    walk.take("f1 refreshes")

    assert TOPIC in metadata_of(walk.front().view, TOPIC).topics
    assert walk.variables["faults"] == 0


def test_a_command_is_lost_or_done_without_an_answer_and_its_caller_cannot_tell() -> None:
    """[RNG-40] Either way, the frontend is unchanged. Only the unanswered command takes effect."""
    # The step writes the frontend, the call's result and the control plane, in this order.
    kinds = frozenset({FaultKind.UNTOLD, FaultKind.UNANSWERED})
    walk = run(commanded(orders=((Create(),),), refreshes=(1,), faults=1, kinds=kinds))

    lost, silent = walk.outcomes("f1.1 is unheard")

    assert lost.values[0] == silent.values[0] == walk.front()
    assert lost.values[2] == walk.control() != silent.values[2]
    assert isinstance(told := silent.values[1], CommandResult)
    assert isinstance(told.reply, Failed)


def test_a_command_that_was_given_up_may_land_later() -> None:
    """[RNG-40] f1's commit of offset 1 times out, and arrives after f2's commit of 2.

    It overwrites that.
    """
    orders = ((Commit(Cursor(0, Offset(1))),), (Commit(Cursor(0, Offset(2))),))
    kinds = frozenset({FaultKind.LATENESS})
    walk = run(commanded(orders=orders, refreshes=(0, 0), faults=1, kinds=kinds))

    walk.take("f1.1 is late", "f2.1 is called", "a command lands late")

    (kept,) = committed_offsets(
        Frontend(walk.front().options, walk.control()), Group("g"), TOPIC
    ).values()
    assert kept == Cursor(0, Offset(1))


def test_a_restart_forgets_the_journal_and_reads_anew() -> None:
    """[RFR-28] f1 restarts during a read.

    It keeps its options, gets a fresh view, and drops that read.
    """
    kinds = frozenset({FaultKind.RESTART})
    walk = run(commanded(orders=((Open(),),), refreshes=(1,), faults=1, kinds=kinds))

    walk.take("f1.1 is called", "f1 begins to read", "f1 restarts")

    assert walk.front() == Frontend(walk.front().options, walk.control(), journal=())
    assert walk.variables["f1.reads"] == Reads(0)


def test_no_read_is_installed_once_a_later_one_was() -> None:
    """[RFR-4] Two reads overlap. Installing the newer one (`way=1`) discards the older."""
    walk = run(commanded(orders=((),), refreshes=(2,), at_once=2))
    walk.take("f1 begins to read", "f1 begins to read")

    walk.take("f1 refreshes", way=1)

    assert walk.variables["f1.reads"] == Reads(0)


def test_a_call_is_made_once() -> None:
    walk = run(commanded(orders=((Bind(PolicyName("p")),),), refreshes=(1,)))

    walk.take("f1.1 is called")

    assert not walk.outcomes("f1.1 is called")
    assert isinstance(told := walk.variables["f1.1"], CommandResult)
    assert told.reply == Ok()


@pytest.mark.long
def test_the_search_with_views_counts_the_same_as_a_textbook_search() -> None:
    bounds = commanded(
        orders=((Create(), Open(OTHER)), (Open(),)),
        refreshes=(1, 0),
        faults=1,
        policies=Map(),
    )
    model = build_model("small", bounds)

    report, counted = search(model), textbook.search(model)

    assert (report.states, report.transitions, report.depth) == (
        counted.states,
        counted.transitions,
        counted.depth,
    )
    assert report.states > 600


@pytest.mark.parametrize(
    "name", ["journa", "journal:", "journal:atonce=0", "journal:refreshes=1", "journal:x=1"]
)
def test_an_invalid_name_of_a_view_scope_gives_no_settings(name: str) -> None:
    assert settings_named(name) is None


def test_a_state_is_shown_in_words() -> None:
    """In this scope, f1 creates u, commits and binds a policy. Here its commit is lost."""
    walk = Run(built("journal"), has_choices=True)
    walk.take("f1.1 is called", "f1 begins to read", "f1.2 is unheard")

    words = of_calls(walk.variables)

    assert words["f1 journal"] == "creates u with 2 positions"
    assert words["f1.reads"] == "under way: t of 2; u of 2"
    assert (words["f1.1"], words["f1.2"], words["f1.3"]) == ("done", "failed", "not done")
