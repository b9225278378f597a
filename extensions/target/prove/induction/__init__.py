"""The obligations that together show that no step makes the invariant false.

`obligations` lists them. Read `lemmas` first, and then the four `*_steps` modules. `quorums` covers
other numbers of replicas, and `paced` the pacing of healing. `closure` shows that the results of a
step are valid inputs of the next step.
"""
