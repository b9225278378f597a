"""The program of a role: starts a user's, serves the reference as one, and writes a skeleton."""
