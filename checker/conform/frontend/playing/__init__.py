"""Plays scenarios against an adapter, and repeats and shrinks failures. Begin with `suite_run`."""
