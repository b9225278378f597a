"""Tools for maintainers: mutation testing, clause traceability, and the need for each invariant."""
