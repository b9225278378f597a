"""Shows the few events of an event log that lead to its verdict."""
