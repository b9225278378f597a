"""The monitors, which check each message of a program against the rules of its role."""
