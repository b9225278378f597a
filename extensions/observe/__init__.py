"""Judges whole clusters from outside: by histories, by logs, live, or in a simulation."""
