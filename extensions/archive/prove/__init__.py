"""The proof that each step of Malachi's documented protocol keeps its invariants.

Begin with `proving`. `symbolic_search` runs the same steps from a scope's initial state instead.
"""
