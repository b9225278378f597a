"""Compares the behaviour of two versions of the specification.

1. `versions` imports both into this process, each under its own package name. `changed_code` finds
the code that differs, and puts probes there that report whether it ran.

2. `product` runs the two models of a scope in lockstep, and `changed_scopes` finds the shortest run
to each point where they diverge. `structural` compares their states, and `culprits` names the
function.

3. `changed_scenarios` plays the conformance suite of each version; `changed_counterexamples` checks
   which
counterexamples occur.

4. `comparison` combines that into `results`, with all that was not compared; `comparison_report`
prints.
"""
