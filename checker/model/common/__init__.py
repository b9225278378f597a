"""What both models use: JSON codecs, the reader of the files of scopes, and users' invariants."""
