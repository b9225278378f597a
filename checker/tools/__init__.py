"""`explain`, `findings`, and the links from each rule to its code and tests."""
