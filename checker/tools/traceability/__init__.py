"""Shows what keeps each rule and property, and why each invariant is needed."""
