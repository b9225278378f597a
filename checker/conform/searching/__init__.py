"""Searches the machine with a user's frontend in the place of ours.

A frontend is a pure function, and a search of a million states makes only some thousand different
calls of it. So each is made once, through the adapter. In the order in which they build on another:

    process.py     makes a call in any state that the adapter has had, and checks that it repeats
    names.py       chooses names of brokers and keys that suit the frontend's own hash
    growth.py      notices a frontend that has no end of states
    frontend.py    turns that into a function of immutable values, with a cache
    missing_calls.py  says how a budget does without a call that the adapter lacks
    rules.py       gives the machine that function in the place of our frontend's
    unmerged.py    tests the digest, with a small search that merges no states
    open_bugs.py   excuses the harms that the reference has too
    strict.py      turns the calls of a search into scenarios of `conform run`
    differences.py names the first call of a counterexample that differs from ours
    search.py      searches a budget, and confirms its counterexample in a new process
    bug_budgets.py has the budgets in which a declared fix is tried
    selection.py   says which budgets an adapter gets
    suites.py      searches them for `conform run --exhaustive`
    shares.py      splits them among worker processes
    reports.py     words the results
"""
