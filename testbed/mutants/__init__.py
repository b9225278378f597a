"""Plays mutants of the rules, and finds the runs that kill them."""
