"""The generators of the manual's pages and drawings."""
