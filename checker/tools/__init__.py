"""`explain`, and the links from each rule to its code and tests."""
