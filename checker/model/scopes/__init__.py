"""The list of all scopes of both protocols (`scopes.toml`), and what is recorded about each.

A scope is a small cluster that a search explores completely. Its model is built in `malachi.scopes`
or `target.scopes`.
"""
