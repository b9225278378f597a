"""The parts of `judge`: its input files, and the reports on cases and on recordings."""
