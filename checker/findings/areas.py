"""`malachi-model findings --places`: the areas of the protocol that we searched for bugs."""

from collections.abc import Iterator

from malachi_model.checker.bugs.suspicions import PLACES, CleanScope, SuspectedArea
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.model.malachi.counterexamples.assumptions import all_assumptions
from malachi_model.checker.model.malachi.counterexamples.catalogue import (
    COUNTEREXAMPLES,
)
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.output import Format, say, write_json
from malachi_model.checker.support.wording import counted


def show_searched_areas(form: Format) -> Exit:
    """Print each area of the protocol that was searched for counterexamples.

    Each comes with its counterexamples, and with the scopes that showed no further ones.
    """
    if form == "json":
        write_json("places", {"places": [area_json(place) for place in PLACES]})
        return Exit.OK
    for place in PLACES:
        for line in area_lines(place):
            say(line)
        say("")
    say(
        f"{counted(len(PLACES), 'area')}. To search a listed scope again and check its invariants,"
        " run `malachi-model check NAME`."
    )
    return Exit.OK


def area_lines(place: SuspectedArea) -> Iterator[str]:
    """Yield the report lines for one area of the protocol that was searched for counterexamples."""
    yield f"{place.name}: {place.sentence}"
    for counterexample in (each for each in COUNTEREXAMPLES if each.name in place.counterexamples):
        yield f"  found      {counterexample.name} {counterexample.title}: {counterexample.meaning}"
    for each in (each for each in all_assumptions() if each.name in place.assumptions):
        yield f"  rests on   {each.name} {each.title}: {each.sentence}"
    for sound in place.sound:
        scope = scope_of(sound)
        closed = f" with the fix for {sound.closed_by}" if sound.closed_by else ""
        states = counted(recorded_states(sound), "state")
        yield f"  no bug in  {scope.name}{closed}, {states}: {sound.what}"
        for bound, text in scope.build().bounds.items():
            yield f"               {bound}: {text}"


def area_json(place: SuspectedArea) -> dict[str, object]:
    """Return one area of the protocol that was searched for counterexamples, as a JSON object."""
    return {
        "name": place.name,
        "sentence": place.sentence,
        "findings": list(place.counterexamples),
        "assumptions": list(place.assumptions),
        "sound": [
            {
                "scope": each.scope,
                "what": each.what,
                "closed_by": each.closed_by,
                "states": recorded_states(each),
                "bounds": dict(scope_of(each).build().bounds),
            }
            for each in place.sound
        ],
    }


def scope_of(sound: CleanScope) -> Scope:
    """Return the `Scope` for an entry in the list of scopes that showed no new counterexample."""
    scope = scope_named(sound.scope)
    assert scope is not None, f"{sound.scope} is a scope"
    return scope


def recorded_states(sound: CleanScope) -> int:
    """Return the recorded number of states of a scope that was searched
    and has no counterexample.
    """
    if sound.states is not None:
        return sound.states
    size = scope_of(sound).size
    assert size is not None, f"{sound.scope} is searched whole"
    return size.states
