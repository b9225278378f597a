"""Compares a frontend of Malachi, in any language, with the reference, over a wire protocol.

selection.py  reads the settings, and chooses among the `scenarios/`
playing/      plays a scenario against an adapter, and repeats and shrinks a failure
checking/     checks each call of one play against all that the reference allows
results/      groups the failures by cause, and compares them with the known ones
formats/      presents the results, in the terminal and in files
stand_ins/    serves the reference, or a defective copy, in the place of a user's frontend
"""
