"""Tools that build on the core: the explorer, the site, `compare` and `mutants`."""
