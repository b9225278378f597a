"""Defines the calls of a frontend, their JSON encodings and their simulated environment."""
