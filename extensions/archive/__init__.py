"""The small models and their proof. They open saved cases, and run only by name."""
