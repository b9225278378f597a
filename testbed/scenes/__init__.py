"""Calls of the reference on drawn values, and the cases at the edges of their conditions."""
