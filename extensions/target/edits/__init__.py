"""The edit-guided runs, which compare two versions of the roles."""
