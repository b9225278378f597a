"""Decides which messages of a follow-up are delivered, held back or lost.

A *follow-up* is a short continuation of a run after a step that ran edited code, called *the step*
below. `follow_ups` draws its requests and faults, and this module is its network. The step's
*novel* messages are those that the unedited roles would not have sent. The follow-up *aims* at
them, which means that they get the worst fates.

For example, an edited coordinator sends a `RecordSeal` without a fence. That message is held back,
a producer writes meanwhile, and `release` then lets the outdated seal arrive.
"""

from collections import Counter
from collections.abc import Sequence
from enum import Enum, auto
from typing import NamedTuple

from malachi_model.extensions.target.edits.compared_runs import ComparingPlayer
from malachi_model.extensions.target.model.random.mixes import Dice
from malachi_model.extensions.target.model.random.traffic import LONGEST_FLOW
from malachi_model.extensions.target.model.simulator.actions import Action, Deliver, Drop, MessageId
from malachi_model.reference.target.values import Address


class Fate(Enum):
    """What becomes of a message."""

    DELIVERED = auto()
    HELD = auto()
    LOST = auto()


class Trouble(NamedTuple):
    """What becomes of all later messages of one kind."""

    fate: Fate
    receiver: Address | None = None
    """If it is set, only the messages to this node meet the fate, and the others arrive."""


# Each value below has beside it what it balances, but the exact numbers are guesses, and are not
# derived from anything.

# The weights of the three fates, in the order of `Fate`.
FATES_OF_THE_STEP = (3, 5, 2)  # a held message meets the most states that its sender has not seen
FATES_OF_OLDER = (2, 1, 1)  # half of the time they arrive, so that the cluster makes progress

SPLIT_FATES = 0.25  # each message of the step gets its own fate, so that replicas come to differ
SAME_FATE_AT_EVERY_NODE = 0.6  # otherwise another node can succeed where the step's node has failed
TROUBLE_FOR_A_RARE_KIND = 0.3  # the harm often needs a second message to be late or lost
TROUBLE_FOR_A_COMMON_KIND = 0.06  # if every view were lost, nothing else would happen
COMMON = 0.04  # a kind is common if it has more than this share of the messages so far
TROUBLE_AT_ONE_RECEIVER = 0.35  # that node then falls behind the others
MOST_PHASES = 8  # a produce that opens a segment has about so many kinds of messages
RELEASE_IN_REVERSE = 0.5  # a newer message then overtakes an older one


class MessageFates:
    """Plays the actions of one follow-up, and draws what becomes of the messages that they send."""

    def __init__(self, dice: Dice, player: ComparingPlayer) -> None:
        self.dice, self.player, self.network = dice, player, player.network
        self._step = player.played[-1]
        self.aimed = self._messages_of_the_step()
        self.aimed_fate = self._draw_fate(FATES_OF_THE_STEP)
        """The fate of the `aimed` messages, and of those that repeat them."""
        self._aims_at_every_node = dice.chance(SAME_FATE_AT_EVERY_NODE)
        self._moving: list[MessageId] = []
        """The messages in flight that the next `flow` delivers."""
        self._held: list[MessageId] = []
        self._sent = Counter(message_id.kind for message_id in self.network.sent)
        self._troubles: dict[str, Trouble] = {}
        """What becomes of the messages that are not aimed at, by their kind."""

    def _messages_of_the_step(self) -> Sequence[MessageId]:
        """Return the step's novel messages, or all that it has sent if none is novel."""
        compared = self.player.compared.get(len(self.player.played) - 1)
        if compared is not None and compared.novel:
            return compared.novel
        return [sent.id for sent in self._step.sent]

    def _draw_fate(self, weights: Sequence[int]) -> Fate:
        """Draw a fate, with weights in the order of `Fate`."""
        return self.dice.choices(list(Fate), weights)[0]

    def choose_first_fates(self) -> None:
        """Give a fate to each message that is in flight when the follow-up begins."""
        is_split = self.dice.chance(SPLIT_FATES)
        fate_of_older = self._draw_fate(FATES_OF_OLDER)
        siblings = {sent.id for sent in self._step.sent}
        for message_id in [*self.network.in_flight]:
            # The step's other messages arrive, so that its novel ones fall behind them.
            if message_id not in self.aimed:
                self._meet(message_id, Fate.DELIVERED if message_id in siblings else fate_of_older)
            elif is_split:
                self._meet(message_id, self._draw_fate(FATES_OF_THE_STEP))
            else:
                self._meet(message_id, self.aimed_fate)

    def _meet(self, message_id: MessageId, fate: Fate) -> None:
        """Apply a fate: drop the message, hold it until `release`, or queue it for `flow`."""
        if fate is Fate.LOST:
            self.do(Drop(message_id))
        elif fate is Fate.HELD:
            self._held.append(message_id)
        else:
            self._moving.append(message_id)

    def do(self, action: Action) -> None:
        """Play an action, and let each message that it sends meet its fate."""
        played = self.player.do(action)
        compared = self.player.compared.get(len(self.player.played) - 1)
        has_edit_mattered = compared is not None and compared.differs
        for message_id, _ in played.sent:
            is_aimed = has_edit_mattered and self._is_like_aimed(message_id)
            self._meet(message_id, self.aimed_fate if is_aimed else self._later_fate(message_id))

    def _is_like_aimed(self, message_id: MessageId) -> bool:
        """Whether a message of a later edited step shares the fate of the first step's messages.

        The node may well send its message again, and that must not undo the first one's fate. If
        every node has the same trouble, the edited code is retried until any budget is used up.
        """
        return any(
            aimed.kind == message_id.kind
            and (self._aims_at_every_node or aimed.sender == message_id.sender)
            for aimed in self.aimed
        )

    def _later_fate(self, message_id: MessageId) -> Fate:
        """Return the fate of a message that the follow-up does not aim at.

        The fate is drawn once for each kind of message, so that a retry meets the same trouble.
        """
        dice, nodes, kind = self.dice, self.network.nodes, message_id.kind
        if message_id.sender not in nodes or message_id.to not in nodes:
            return Fate.DELIVERED  # to keep a request from its frontend would only waste an event
        if kind not in self._troubles:
            is_common = self._sent[kind] > COMMON * self._sent.total()
            rate = TROUBLE_FOR_A_COMMON_KIND if is_common else TROUBLE_FOR_A_RARE_KIND
            fate = dice.choice((Fate.HELD, Fate.LOST)) if dice.chance(rate) else Fate.DELIVERED
            receiver = message_id.to if dice.chance(TROUBLE_AT_ONE_RECEIVER) else None
            self._troubles[kind] = Trouble(fate, receiver)
        trouble = self._troubles[kind]
        return trouble.fate if trouble.receiver in (None, message_id.to) else Fate.DELIVERED

    def flow(self) -> None:
        """Deliver in any order all messages that are not held, and all that they cause."""
        for _ in range(LONGEST_FLOW):
            if not self._moving:
                return
            self.do(Deliver(self._moving.pop(self.dice.randrange(len(self._moving)))))

    def flow_part_way(self) -> None:
        """Deliver messages until a drawn phase of a request would begin, and hold the rest."""
        phases, seen = self.dice.randint(1, MOST_PHASES), set[str]()
        for _ in range(LONGEST_FLOW):
            if not self._moving:
                return
            # A phase is all messages of one kind, so the short phases are hit as often as the long.
            seen.add(self._moving[0].kind)
            if len(seen) > phases:
                break
            self.do(Deliver(self._moving.pop(0)))
        self._held += self._moving
        self._moving.clear()

    def release(self) -> None:
        """Let the held messages arrive, each with all that it causes, and hold no further ones."""
        self.aimed_fate = Fate.DELIVERED
        for kind, trouble in self._troubles.items():
            if trouble.fate is Fate.HELD:
                self._troubles[kind] = Trouble(Fate.DELIVERED)
        held, self._held = self._held, []
        for message_id in reversed(held) if self.dice.chance(RELEASE_IN_REVERSE) else held:
            self.do(Deliver(message_id))
            self.flow()
