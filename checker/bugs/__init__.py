"""Malachi's known bugs: what each is, whether it can happen today, and the plan to repair them."""
