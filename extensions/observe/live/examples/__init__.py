"""Client programs for `conform live --client`. Each is one file that needs only Python."""
