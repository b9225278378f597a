"""Arbitrary inputs of a function, and their bounds, for the contracts and the target's proof.

`typed` generates values from type annotations. `lazy` chooses a field only when a step reads it,
and `names` has the strings. `narrowing` lists the bounds, `constants` finds limits in the code that
may exceed them, and `uniformity` finds the code that depends on them.
"""
