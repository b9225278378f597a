"""Derives pages of the manual from recorded results."""
