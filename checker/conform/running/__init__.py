"""One `conform run`, from its options to its reports. `stages.py` has the path."""
