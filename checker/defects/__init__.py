"""The defects: bugs that are seeded on purpose, to show that an invariant catches each."""
