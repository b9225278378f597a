"""Shows what keeps each clause and property, and why each invariant is needed."""
