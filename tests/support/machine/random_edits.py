"""Draws an edit of the machine from a seed, with a protocol and a budget that runs the new code.

For example, one edit lets `replicate` erase the disks through `setattr`, if a `match` finds that a
broker has stopped. `print(RandomEdit(7))` shows the code of the seed 7.
"""

from random import Random
from textwrap import indent

from tests.support.machine import edit_styles as styles
from tests.support.machine.sources import PROTOCOLS, Sources

SITES = {
    "actions.produce": None,
    "actions.append": None,
    "actions.replicate": None,
    "actions.acknowledge": None,
    "actions.fence": "roll",
    "actions.seal": "roll",
    "actions.install": "refresh",
    "actions.consume": "consume",
    "actions.restart": "restart",
    "actions.stop": "stop",
}
"""Actions, each with what a budget needs beside a produce to run it."""
HELPERS = {
    "actions.catch_up": "seal_orphans",
    "actions._recover": "restart",
    "variants.replica_ends": "restart",
    "variants.confirm_end": "refresh",
}
OTHER_ACTIONS = ("restart", "lose", "refresh", "stop", "consume", "roll")


class RandomEdit:
    """The edited sources, and how to search them."""

    def __init__(self, seed):
        self._dice = dice = Random(seed)
        self.sources, self.budget = Sources(), {"produce": 1}
        self.protocol = dice.choice(list(PROTOCOLS))
        self.is_followed = True
        """Whether the traced search has to follow all of the new code."""
        self._is_slow = False
        self._log = []
        styles.extend(self.sources)
        kinds = (
            *(self._edit_action, self._edit_helper, self._add_action, self._add_message),
            *(self._edit_action, self._block_message, self._edit_settled, self._add_invariant),
            *(self._edit_helper, self._edit_plumbing, self._add_message),
        )
        kinds[seed % len(kinds)]()
        if self._is_slow:
            return
        if dice.random() < 0.4:
            self._edit_action()
        if dice.random() < 0.5:
            self._add_invariant()
        if len(self.budget) == 1:
            self._allow(dice.choice(OTHER_ACTIONS))
        if dice.random() < 0.15:
            self.budget.setdefault("lose", 1)

    def __str__(self):
        return "\n".join([f"{self.protocol} {self.budget}", *self._log])

    def _allow(self, action):
        if action is not None:
            self.budget[action] = 1

    def _site(self, sites):
        """Choose a function. After the first, choose one that needs no larger budget."""
        names = [it for it in sites if len(self.budget) == 1 or sites[it] in {None, *self.budget}]
        name = self._dice.choice(names)
        self._allow(sites[name])
        return name

    def _style(self, table):
        name = self._dice.choice(list(table))
        self.is_followed &= name not in styles.NOT_FOLLOWED
        return table[name]

    def _test(self, special):
        lot = self._dice.random()
        if lot < 0.25:
            return self._style(styles.TESTS)
        if lot < 0.55:
            return self._style(special)
        name, fact = self._dice.choice(styles.FACTS)
        return f"{self._style(styles.READS).replace('NAME', name)}\nmet = {fact}"

    def _effect(self):
        if self._dice.random() < 0.4:
            return self._style(styles.EFFECTS)
        name, value = self._dice.choice(styles.ASSIGNMENTS)
        return self._style(styles.WRITES).replace("NAME", name).replace("VALUE", value)

    def _sometimes(self, code):
        condition = self._dice.choice(("met", "met", "not met"))
        return f"{self._test(styles.TESTS_IN_ACTIONS)}\nif {condition}:\n{indent(code, '    ')}"

    def _noted(self, place, code):
        self._log.append(f"# {place}\n{code}")
        return code

    def _begin(self, function, code):
        self.sources.begin_with(function, self._noted(function, code))

    def _edit_action(self):
        self._begin(self._site(SITES), self._sometimes(self._effect()))

    def _edit_helper(self):
        self._begin(self._site(HELPERS), self._sometimes(self._effect()))

    def _add_action(self):
        self.sources.add_action("meddle", self._noted("meddle", self._sometimes(self._effect())))
        self._allow("meddle")

    def _add_message(self):
        listed = self._dice.choice(("TO_BROKERS", "TO_FRONTENDS"))
        body = self._noted(f"ping, in {listed}", self._sometimes(self._effect()))
        self.sources.add_message("ping", body, listed, "state, payload")
        payloads = self._dice.choice(styles.PAYLOADS)
        sender = self._dice.choice(("actions.produce", "actions.acknowledge"))
        self._begin(sender, "\n".join(f"state.send(ping, {it})" for it in payloads))
        self._allow(self._dice.choice(("restart", "lose", "stop")))

    def _block_message(self):
        messages = ("append", "replicate", "acknowledge", "fence", "seal", "install")
        site = self._site({f"actions.{it}": SITES[f"actions.{it}"] for it in messages})
        self._begin(site, self._sometimes("require(False)"))

    def _edit_settled(self):
        self._begin("invariants.settled", self._dice.choice(styles.SETTLINGS))

    def _edit_plumbing(self):
        function, code = self._dice.choice(styles.PLUMBING)
        self._begin(function, code)
        self.is_followed = False
        # Each step of the model then computes all successors, so the budget has to stay tiny.
        self._is_slow = function == "actions.successors"
        self._allow({"state.cancel": "refresh", "actions.lose": "lose"}.get(function))

    def _add_invariant(self):
        listed = self._dice.choice(("ALWAYS", "ALWAYS", "AT_REST"))
        first, second = (self._test(styles.TESTS_IN_INVARIANTS) for _ in range(2))
        code = f"{first}\nif not met:\n    return None\n{second}\nreturn not met"
        name = f"is_fine_{len(self._log)}"
        self.sources.add_invariant(name, self._noted(f"{name}, in {listed}", code), listed)
