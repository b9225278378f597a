"""The breadth-first search of large models, whose inner loops are compiled to machine code.

The model's rules stay in Python. Each rule reads only a few state variables, so it has far fewer
distinct inputs than the model has states. Python runs it once for each input, and the machine code
builds all other successors from those cached results, with a few operations on bits.

Read `search` first. `layout` packs a state into bits, `kernels` has the inner loops, `lookups` the
cached results, and `partitions` the visited states. `repacking` moves those to a wider layout, and
`budget` moves them to files if memory is short. `arrivals` and `symmetry` save work without missing
a state. `compiling`, `machinecode` and `memory` turn the loops into machine code. `checkpoints`
lets a search resume after it was stopped.
"""
