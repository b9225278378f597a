"""The covering search: a model checker for nodes on a network that loses, delays and repeats.

Listing every state of such a system does not finish, because each message in flight multiplies the
number of states. This search avoids that with three known techniques:

- a *monotonic network*, which keeps every message that was ever sent (`system`);
- a *Cartesian* or thread-modular representation, with a set of states for each node (`node_sets`);
- *subsumption*, which drops a state if another one can do all that it can (`search`).

Read the modules in that order. The docstring of `search` has a worked example, and the argument
that no reachable state is missed. `witnesses` turns a state back into a run of single steps.

Nothing in this package samples, apart from `Graph.random_path`, which the search itself does not
use. The package knows nothing about brokers. `model.target.covering` connects it to the target
protocol, and adds shortcuts of its own, some of which are checked only on samples.
"""
