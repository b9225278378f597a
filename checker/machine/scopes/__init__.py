"""The budgets of the machine as scopes, with the rules, known bugs and defects of Malachi."""
