"""The simulated cluster of the target protocol. It carries out actions, and checks nothing.

Begin with `actions`, which lists what can happen, and `transport`, which makes it happen. `nodes`
says which role each node runs, and what a fault leaves of its state.
"""
