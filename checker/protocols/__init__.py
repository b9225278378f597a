"""The protocols behind one interface, and their random runs."""
