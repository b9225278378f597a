"""Makes sense of the played scenarios: their causes, the known failures, and advice."""
