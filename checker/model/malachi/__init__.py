"""The model of Malachi's protocol: as documented, as it runs today, and with our repairs.

There are two kinds of models. `cluster` is a whole cluster that plays scripts and random runs, and
`mechanisms` has small models of one mechanism each. Both reach the rules of `reference` through
`calls`. `docs/maintainers/folders.md` lists the other folders.
"""
