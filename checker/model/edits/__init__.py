"""The edit-guided runs, which compare an edit of the rules with the recorded version.

Begin with `near_edit`. It asks a *watcher* for the states in which the two versions differ, and
starts further runs from there. `cluster_watcher` watches Malachi's protocol.
"""
