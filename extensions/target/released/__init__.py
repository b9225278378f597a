"""The archive of each earlier revision, and the code that runs it."""
