"""The steps of the small models: the behaviours, such as rolling, that a scope selects.

`settings.ScopeSettings` holds a scope's settings, and `scopes.building` builds the model that is
searched. Each behaviour is a function `(settings, rules) -> Iterator[Step]`, which yields nothing
if the settings turn it off. Copies of segments are read and written through `storing.LogSlot`.
"""
