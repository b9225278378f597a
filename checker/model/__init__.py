"""The models of Malachi's protocols, which the searches and the random runs explore.

`malachi` has them, and `common` has what an extension's model uses too. `scopes` lists what is
searched, `parallel` runs it on all cores, `edits` compares two versions of the rules, and `cases`
replays saved runs.
"""
