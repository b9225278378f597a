"""Leads from a function of Malachi, or from a property, to its code and its checks."""
