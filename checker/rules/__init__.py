"""`Rules`, the object through which everything calls the reference, and what changes it."""
