"""Reports of a conformance run, for people, for CI and for other tools."""
