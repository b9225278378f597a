"""What several commands use: the `Protocol` objects, random runs, and reports of searches."""
