"""Replays a counterexample in plain Python, to confirm it and to find its cause."""
