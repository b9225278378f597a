"""Searches the uncut scopes of the target, with `search.covering`.

`system`, `rounds` and `ghost_classes` describe a scope to that search. `judging` looks at its
states, `replaying` turns one into a plain run, and `searching` puts them together.
`docs/reference/covering-search.md` says what each assumes.
"""
