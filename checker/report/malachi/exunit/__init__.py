"""ExUnit tests that show Malachi's bugs on whole nodes.

`tests_of_bugs/` has the body of each bug's tests, `rig_helper.exs` starts the nodes and is their
client, and `findings_helper.exs` decides which tests run. `node_tests` makes files of these.
"""
