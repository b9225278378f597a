"""ExUnit tests for the holes of today's Malachi, written from the checker's shortest runs.

`runs` finds the run of a finding, `steps` translates it to Elixir, and `files` makes the test
files. The tests call `holes_helper.exs`, which imitates the servers around Malachi's own modules.
"""
