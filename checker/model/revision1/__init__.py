"""Revision 1 of the target protocol, for the cases, links and programs that were written for it.

Each module has the old forms of those functions that have changed, or that call one which has. All
else, and the reason for each guard, is in `reference/target`. `roles` and `defects` choose by
revision. Nothing here is searched or proved, and nothing is to be repaired: a test holds these
functions to what their release sent.
"""
