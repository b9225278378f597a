"""Mutation testing: changes the reference in small ways, and sees that each change is caught."""
