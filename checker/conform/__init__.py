"""Conformance tests, which compare a program in any language with the reference.

`frontend` tests a frontend of Malachi, with the handwritten scenarios in `suites`, and `plugin`
runs that test in pytest. It talks to the program through `transport`. `adapters` has samples and
skeletons for users to copy.
"""
