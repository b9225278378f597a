"""What files add to a budget: the optional modules, and a user's actions and properties."""
