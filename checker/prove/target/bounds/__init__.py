"""The small-scope bounds of the proof, and the searches beyond them.

`narrowing` lists the bounds, and `constants` finds limits in the roles that may exceed them.
`sampling` and `large_runs` look for counterexamples beyond the bounds.
"""
