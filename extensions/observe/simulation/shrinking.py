"""Shrinks a failing schedule to few actions, few faults and simple settings."""

from collections.abc import Callable, Iterator

from malachi_model.checker.support.shrinking import Shrinker, best_effort
from malachi_model.extensions.observe.simulation.schedule import Action, Schedule
from malachi_model.spec.values import replace

TRIALS = 400
"""The most runs that may be played to shrink one failure."""


class ScheduleShrinker:
    """Searches for the smallest schedule that still fails, by calling `fails` on smaller ones.

    A trial costs as much as its schedule is long, and succeeds more often in a simple cluster. So
    the settings are simplified between the passes that remove actions, and the faults of single
    actions are tried last.
    """

    def __init__(self, schedule: Schedule, fails: Callable[[Schedule], bool]) -> None:
        self.smallest, self._fails = schedule, fails
        self._tried = {schedule}

    def shrink(self) -> None:
        """Simplify settings and remove actions and faults; leave the result in `smallest`."""
        size = len(self.smallest.actions)
        with best_effort():
            while True:
                before = self.smallest
                while any(map(self._keep_if_failing, simpler_settings(self.smallest))):
                    pass
                # Remove ever shorter runs of actions, as in delta debugging.
                size = max(1, min(size // 2, len(self.smallest.actions) // 2))
                Shrinker(self.smallest.actions, self._try_actions).remove_stretches(size)
                if size == 1 and len(self.smallest.actions) == len(before.actions):
                    self._remove_faults()
                    if self.smallest is before:
                        return

    def _keep_if_failing(self, schedule: Schedule) -> bool:
        """Try a new schedule if trials are left; if it still fails, keep it and return True."""
        if schedule in self._tried or len(self._tried) > TRIALS:
            return False
        self._tried.add(schedule)
        if self._fails(schedule):
            self.smallest = schedule
        return self.smallest is schedule

    def _try_actions(self, actions: tuple[Action, ...]) -> tuple[Action, ...] | None:
        """Return these actions if the schedule still fails with only them, and otherwise None."""
        is_kept = actions and self._keep_if_failing(replace(self.smallest, actions=actions))
        return actions if is_kept else None

    def _remove_faults(self) -> None:
        """Remove faults from each action, as long as the schedule still fails."""
        for at in range(len(self.smallest.actions)):
            while any(map(self._keep_if_failing, with_fewer_faults(self.smallest, at))):
                pass


def simpler_settings(schedule: Schedule) -> Iterator[Schedule]:
    """Yield four simpler schedules: no message faults, one topic, one replica, or no racks."""
    yield replace(schedule, actions=tuple(map(_without_faults, schedule.actions)))
    yield replace(schedule, settings=schedule.settings._replace(topics=1))
    yield replace(schedule, settings=schedule.settings._replace(replicas=1))
    yield replace(schedule, settings=schedule.settings._replace(has_racks=False))


def with_fewer_faults(schedule: Schedule, at: int) -> Iterator[Schedule]:
    """Yield variants of a schedule in which the action with the index `at` has fewer faults."""
    actions, action = schedule.actions, schedule.actions[at]
    fewer = (action._replace(faults=action.faults - {each}) for each in sorted(action.faults))
    for each in (_without_faults(action), *fewer):
        yield replace(schedule, actions=(*actions[:at], each, *actions[at + 1 :]))


def _without_faults(action: Action) -> Action:
    """Return the action with no fault enabled."""
    return action._replace(faults=frozenset())
