"""The acts of the cluster model, and the messages with which they continue.

Begin with `producing` and `rolling`. `scripts` parses the lines that name acts.
"""
