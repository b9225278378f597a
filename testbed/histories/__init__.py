"""Generated client histories and event logs, and oracles that say what they show."""
