"""Describes each call of a frontend once, with its codecs, its schemas and its environment."""
