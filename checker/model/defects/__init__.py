"""The seeded defects, grouped by subject, and the remedies that remove findings."""
