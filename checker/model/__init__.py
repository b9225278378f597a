"""The models of the two protocols, which the searches and the random runs explore.

`malachi` models Malachi's protocol, and `target` models our target protocol. Neither imports the
other, and what both use is in `common`. The other folders work with both models: `scopes` lists
what is searched, `parallel` runs it on all cores, `edits` compares two versions of the rules, and
`cases` replays saved runs.
"""
