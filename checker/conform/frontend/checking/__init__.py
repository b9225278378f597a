"""Checks each call of a frontend against all that the reference allows. Begin with `session`."""
