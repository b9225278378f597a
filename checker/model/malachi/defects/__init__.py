"""Puts the seeded defects of `checker/defects/` into the scopes that show them."""
