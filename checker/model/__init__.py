"""The cluster model of Malachi's protocols, the list of all scopes, and saved runs.

`malachi` has the model, and `common` has what an extension's model uses too. `scopes` lists what is
searched, `parallel` runs it on all cores, `edits` compares two versions of the rules, and `cases`
replays saved runs.
"""
