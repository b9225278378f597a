"""What builds on the core, which finds it through `checker/registry.py`."""
