"""`malachi-model conform`: tests a broker in any language against the reference."""
