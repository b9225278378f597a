"""`malachi-model conform`: tests a frontend in any language against the reference."""
