"""ExUnit tests for the bugs of today's Malachi, written from the checker's shortest runs.

`todays_runs` finds the run of a counterexample, `elixir_steps` translates it to Elixir, and
`elixir_files` makes the test files. The tests call `holes_helper.exs`, which imitates the servers
around Malachi's own modules.
"""
