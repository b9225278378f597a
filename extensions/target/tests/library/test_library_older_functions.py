"""Rules and roles that were written in Python for revision 1 of the target.

A *role* is a node's step function, and a *rule* is a function that it calls. A user's function
counts as older if it names no message that was added later, such as `Probe`. If it cannot handle
such a message, the built-in implementation, the *reference*, answers in its place.
"""

import ast
from importlib import import_module

import pytest

from malachi_model import Cluster, FunctionError, RequestError, Roles, check
from malachi_model.extensions.target.library.older_functions import NEW_DUTIES
from malachi_model.extensions.target.model.simulator.revisions import frozen
from malachi_model.reference.target import messages as m
from malachi_model.reference.target import placement, store
from malachi_model.spec.vocabulary import Cursor

ROLES = ("store", "vnode", "frontend", "coordinator")
OLD_KINDS = (m.Append, m.Replicate, m.Holds, m.Read, m.CheckDisk, m.ListCopies)


def today(module):
    """Import a module of the current revision of the target."""
    return import_module(f"malachi_model.reference.target.{module}")


def copied(rule, *, with_all_below=False):
    """Return a released function as its user has it: beside its private helpers."""
    module, name = rule.split(".")
    tree = ast.parse(frozen(1).texts[f"reference/target/{module}.py"])
    imported = [each for each in tree.body if isinstance(each, ast.ClassDef)]
    if not with_all_below:
        functions = [each for each in tree.body if isinstance(each, ast.FunctionDef)]
        imported += [it for it in functions if it.name != name and not it.name.startswith("_")]
    names = {each.name: getattr(today(module), each.name) for each in imported}
    tree.body = [each for each in tree.body if each not in imported]
    names["__name__"] = "mine"
    exec(compile(tree, "mine.py", "exec"), names)  # noqa: S102 - our own release
    return names[name]


def cluster_with(**roles):
    """A cluster with these custom roles and one record, and its root range."""
    cluster = Cluster(4, roles=Roles(**roles), check_invariants=True)
    root = cluster.create_topic("t")
    cluster.produce("t", b"a")
    return cluster, root


def scope_of(folder, first, request):
    """Write a scope file with the setup steps `first` and one request, and return its path."""
    path = folder / "mine.toml"
    path.write_text(f"[mine.network]\nfirst = {first!r}\nrequests = [{request!r}]\n", "utf-8")
    return path


@pytest.mark.parametrize("role", ROLES)
def test_a_released_role_serves_and_heals_among_the_latest(role):
    """One role runs its code of revision 1. The cluster still survives the loss of a primary."""
    cluster, root = cluster_with(**{role: copied(f"{role}.step", with_all_below=True)})
    cluster.lose_disk(cluster.segments("t")[0].primary.broker)
    cluster.produce("t", b"b")
    cluster.commit("g", root, cluster.read(root).cursor)
    cluster.settle()

    assert [each.value for each in cluster.consume("t")] == [b"a", b"b"]
    assert cluster.health().is_healed


def test_a_released_frontend_passes_on_the_refusal_of_a_cursor():
    cluster, root = cluster_with(frontend=copied("frontend.step", with_all_below=True))

    with pytest.raises(RequestError, match="beyond the end"):
        cluster.read(root, Cursor(0, 9))


def refuses_the_unknown(node, event):
    """A store for an older revision that raises on newer kinds of messages."""
    assert not hasattr(event, "message") or isinstance(event.message, OLD_KINDS)
    return store.step(node, event)


def ignores_the_unknown(node, event):
    """A store that handles only appends and replication, and ignores all other events."""
    match getattr(event, "message", None):
        case m.Append():
            return store.append(node, event.sender, event.message)
        case m.Replicate():
            return store.replicate(node, event.message)
        case m.Holds():
            return store.count_follower(node, event.message)
    return node, ()


@pytest.mark.parametrize("step", [refuses_the_unknown, ignores_the_unknown])
def test_the_reference_answers_what_an_older_store_cannot_know(step):
    """A segment opens only if the stores answer a `Probe`, which neither of these handles."""
    cluster, _ = cluster_with(store=step)

    assert len(cluster.segments("t")) == 1


def drops_all_but_some(node, event):
    """A store that passes `OLD_KINDS` of messages to the reference, and drops the rest."""
    is_kept = isinstance(getattr(event, "message", None), OLD_KINDS)
    return store.step(node, event) if is_kept else (node, ())


def dropping(kind):
    """A store like `ignores_the_unknown` that also drops one kind of message on purpose."""

    def step(node, event):
        is_dropped = isinstance(getattr(event, "message", None), kind)
        return (node, ()) if is_dropped else ignores_the_unknown(node, event)

    return step


@pytest.mark.parametrize("step", [drops_all_but_some, dropping(m.Probe)])
def test_the_reference_does_not_answer_a_probe_that_a_custom_store_drops_on_purpose(step):
    """One store filters the messages for today's `store.step`, and the other names `Probe`.

    Both drop it knowingly, so no segment opens and the first produce times out.
    """
    with pytest.raises(RequestError, match="unavailable"):
        cluster_with(store=step)


class FailsOnAProbe:
    """A store of revision 2 with a bug."""

    def __call__(self, node, event):
        """Take a step."""
        assert not isinstance(event.message, m.Probe), "my bug"
        return store.step(node, event)


@pytest.mark.slow
def test_the_bug_of_a_function_that_knows_revision_2_is_not_hidden(tmp_path):
    scope = scope_of(tmp_path, [], "p1 asks f1 to produce a")

    with pytest.raises(FunctionError, match="my bug"):
        check(scope, roles=Roles(store=FailsOnAProbe()))


@pytest.mark.slow
@pytest.mark.parametrize(("rule", "kind"), [("store.step", "Probe"), ("vnode.step", "Present")])
def test_a_search_says_where_the_reference_has_answered(rule, kind, tmp_path):
    result = check(scope_of(tmp_path, [], "p1 asks f1 to produce a"), rules={rule: copied(rule)})

    assert result.verdict == "holds"
    assert f"your {rule} does not handle {kind}" in str(result)


@pytest.mark.slow
@pytest.mark.parametrize("rule", ["store.append", "store.count_follower", "frontend.hear_reply"])
def test_a_rule_holds_with_its_released_body(rule, tmp_path):
    scope = scope_of(tmp_path, ["p0 asks f1 to produce a"], "p1 asks f1 to produce a")

    result = check(scope, rules={rule: copied(rule)})

    assert result.verdict == "holds", str(result)
    assert "revision" not in str(result)


@pytest.mark.slow
def test_a_released_body_that_breaks_a_new_promise_is_told_what_it_lacks(tmp_path):
    """Since revision 2, a consumer is told when a split range ends. The old rule does not do so."""
    scope = scope_of(tmp_path, ["o1 asks f1 to split t/r0"], "r1 asks f1 to consume t/r0")

    result = check(scope, rules={"consuming.proceed": copied("consuming.proceed")})

    assert result.invariant == "a_last_page_ends_a_retired_range"
    assert "revision 2 asks more of consuming.proceed" in str(result).splitlines()[-1]


def test_each_rule_with_new_duties_exists():
    for module, name in (rule.split(".") for rule in NEW_DUTIES):
        assert callable(getattr(today(module), name))


def test_a_rule_is_called_without_the_arguments_that_it_has_gained_since(tmp_path):
    """Today's `choose_brokers` has more parameters than the four that this replacement takes."""
    calls = []

    def choose_brokers(settings, policy, segment_id, suspects):
        calls.append(segment_id)
        return placement.choose_brokers(settings, policy, segment_id, suspects)

    scope = scope_of(tmp_path, [], "p1 asks f1 to produce a")

    assert check(scope, rules={"placement.choose_brokers": choose_brokers})
    assert calls
