"""Tools that build on all other parts: the explorer, the site, `compare` and `mutants`."""
