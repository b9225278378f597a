"""The finite worlds in which the reference is searched, with their scopes, defects and findings."""
