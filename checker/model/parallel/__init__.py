"""Runs the searches and the random runs of both protocols in batches, and caches their results."""
