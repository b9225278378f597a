"""Observes a user's code while it runs, so that nothing it depends on escapes a search.

A search assumes that a step is a function of the state. `rewriting` puts hooks into the user's
source, and through them an `observer` sees each way in which that can be false, however it is
spelt: `orders` of sets, `sources` of time and chance, and `snapshots` of variables outside the
state. `mismatches` finds comparisons that can never be true, and `conditions` tests that always
are. What is only `output` is left alone.
"""
