"""The tracer, which writes the event log of a running node whose source is unchanged.

`attaching.py` starts a local Erlang node that runs `relay.erl`. That connects to the traced node
and evaluates `load.exs` there, which compiles `session.ex` and `calls.ex` with the node's own
Elixir. The lines of the log come back the same way.
"""
