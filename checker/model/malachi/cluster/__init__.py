"""The shared cluster model: frontends, their callers, a control plane, stores, and clients.

Its state is a value, and it changes by acts such as `f1 produces a0` or `b2 stops`, which
`docs/scripts.md` lists. An act may continue with *messages*. Other acts can
run between these, and a fault may hit each of them. The search tries all these choices,
a random run makes them at random, and the explorer asks a person.

`state` has the values, `settings` defines a script, and `cluster` has the object that one step
works on. That object has a base class for each job, and each builds on the one before it:
`variables`, `reporting`, `faults`, `network`, `stores` and `control_plane`. `monitors`,
`known_bugs` and `refinement` watch its events.

`acts/` holds the acts, and `registry` lists them. They leave every decision to `reference`, and
report what clients see to `model.malachi.guarantees.observer`. `steps/` runs one step, and
`search/` tries them all.
"""
