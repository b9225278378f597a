"""The small models: the behaviours (producing, rolling and so on) that a scope selects.

`settings.ScopeSettings` holds a scope's settings, `rules.Rules` holds the functions that its steps
run, and `scopes.building` builds the model that is searched. Most rules are the reference's own
functions; a defect or a remedy replaces one of them.

To add a behaviour:

1. Give `ScopeSettings` the settings that it needs, off by default, and describe them in `in_words`.
2. Write a module with a function `(settings, rules) -> Iterator[Step]`, which yields nothing if the
   settings turn the behaviour off. `stepping.step` and `stepping.fault` make a step from a rule
   and from conditions on the variables that it reads. The rule runs only if all of them hold.
3. List that function in `building.BEHAVIOURS`, and its state variables in `building.initial_state`.
4. Add a field to `Rules` for each thing that a defect may change, or that callers may decide.

Always read and write the copies of segments through `storing.LogSlot`, which knows where they are.
"""
