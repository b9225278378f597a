"""Benchmarks: commands that print what they measured, sorted by the question that they answer.

`storage_variants` is at the top because a guide tells users to run it by that name.
"""
