"""Searches the machine for all batch sizes and offsets, with Z3. Begin with `search.py`."""
