"""What the tests and the benchmarks both work with. It is not part of the wheel.

A test usually checks a sample of what a benchmark measures in full, so both need the same copies of
a checkout, stored defects and generated histories. They are here so that `tests` and `bench` need
not import each other, and this package imports neither. Code that only one of the two uses stays
there. Stored files, such as patches and the output of releases, are read from `tests/data`.
"""
