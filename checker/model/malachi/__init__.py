"""The model of Malachi's protocol: as documented, as it runs today, and with our repairs.

`cluster` is a whole cluster that plays scripts and random runs. It reaches the rules of `reference`
through `checker/rules/`. `docs/maintainers/folders.md` lists the other folders.
"""
