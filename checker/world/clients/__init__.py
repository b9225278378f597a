"""Worlds with clients: the whole system, judged by what its users are answered.

Such a world is a script. Some acts happen `first`, then several lists of acts go on `together`, in
every order of their messages and with every fault that is allowed, and the `last` ones look at what
came of it. Any act goes with any other, so these worlds have two of each thing.

`parts` has the values of a state, `scene` what one step works on, `scripts` reads the lines, and
`steps` makes the model. The other modules hold the acts: each is a function, with the words that
call it above it.
"""
