"""The exhaustive search of a budget. `model.py` is its entry."""
