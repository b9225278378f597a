"""Compares a frontend of Malachi, in any language, with the reference, over a wire protocol.

A run goes through these modules in turn.

1. `selection` reads the settings and chooses handwritten `scenarios`, random `walks` and
`selected_walks`. All consist of `steps`.

2. `suite_run` plays each scenario against an adapter, which `pipes_and_sockets` starts. A failure
is confirmed by a second run, and `shrinking` removes the steps that it does not need.

3. `session` makes the calls of one run, as `messages` of protocol 1. `turns` checks one call,
message by message, against all `behaviours` in which the reference allows it to go.

4. `mismatches` describes the first message that is not allowed, and its rule. `known_failures`
compares failures with the expected ones, and `reports` presents them.
"""
