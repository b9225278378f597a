"""What both models use: JSON codecs, and the reader of the files that list scopes."""
