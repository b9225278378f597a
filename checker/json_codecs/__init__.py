"""Builds the JSON codecs and schemas of recordings, event logs and messages."""
