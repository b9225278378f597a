"""Compares the behaviour of two versions of the specification.

1. `versions` imports both into this process, each under its own package name. `sources` finds the
code that differs, and puts probes there that report whether it ran.

2. `product` runs the two models of a scope in lockstep, and `scopes` finds the shortest run to each
point where they diverge. `values` compares their states, and `causes` names the function.

3. `scenarios` plays the conformance suite of each version; `findings` checks which findings occur.

4. `comparison` combines that into `results`, with all that was not compared; `reports` prints.
"""
