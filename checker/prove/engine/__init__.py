"""Symbolic execution: symbolic integers, every path of a function, and the calls to Z3."""
