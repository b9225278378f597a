"""Runs the functions of the reference on symbolic integers, using the solver Z3."""
