"""The arranged races and the slow requests with which the program of a role is tested."""
