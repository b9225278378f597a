"""Reports on Malachi's known bugs, their fixes and the seeded defects, with their evidence."""
