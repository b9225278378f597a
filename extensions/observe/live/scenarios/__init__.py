"""`conform live --scenario`: asks a running cluster whether it has one known bug.

`steps` defines what a scenario is made of, and `files` reads one. The TOML files here are the
shipped scenarios, each named after its bug. `playing` takes the steps of one run, `experiment`
compares the control with the trials, and `reports` shows the result.
"""
