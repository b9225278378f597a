"""A generic explicit-state model checker, with no knowledge of brokers.

Read `model` for what a model is, and `textbook` for the whole search on one screen. Every other
engine has to find what that one finds:

- `breadth_first` adds the caches of `tables`, and `compiled` runs its inner loops as machine code.
- `symmetry` visits only one of all states that differ only in names.

`explore` is the entry point, and chooses the engine. `progress` checks liveness on the finished
graph, and `traces` rebuilds counterexamples and confirms them. `contract` and `audit` test that a
model's functions are pure. `simulation` takes random walks, which are only a sample.

The imports point one way: `explore` uses `compiled`, and both use the modules of this folder, which
import no subfolder.
"""
