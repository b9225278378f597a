"""Talks to a program under test: the pipes and sockets, and the messages of an adapter."""
