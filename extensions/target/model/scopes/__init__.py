"""Turns a scope of the target protocol, which is a small cluster, into a model for a search.

`bounds` describes a scope, and `target.scope_model` chooses the search that suits it. `plain_scope`
builds the model from the steps in `links` and the history variables in `history_variables`. The
`goals` show that a search has reached the race that its scope was written for. The scopes
themselves are listed in `extensions/target/scopes/`.
"""
