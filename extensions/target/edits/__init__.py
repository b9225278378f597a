"""The runs that compare two versions of the roles."""
