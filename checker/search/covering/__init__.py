"""The covering search: nodes on a network that may lose, delay and repeat every message.

`docs/maintainers/covering-search.md` explains why it misses nothing. Read `system` first, then
`node_sets`, `search` and `witnesses`.
"""
