"""The seeded defects of the target protocol: roles that lack one guard.

`seeding` says what a defect is, and `catalogue` lists all. The three modules of arrangements have
the runs that show them. The other modules have the mistakes of one role each.
"""
