"""The proof of the target protocol: an induction over the `step` functions of its roles.

Read `invariant` and `changes` first: they say what is true of a segment's history, and how that
history may change. `lemmas` shows that these changes keep the invariant and the guarantees of all
messages. The four `*_steps` modules show that each step of a role makes only such changes.
"""
