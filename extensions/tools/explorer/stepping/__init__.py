"""Opens a scope, a case or a lesson in the explorer, and takes the steps that the user chooses."""
