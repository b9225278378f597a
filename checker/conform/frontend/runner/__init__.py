"""Plays a whole suite against an adapter, and sorts its failures. Begin with `suite_run`."""
