"""What an extension's model uses too: users' own invariants, and what they may not read."""
