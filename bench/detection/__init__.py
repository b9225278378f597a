"""How many seeded bugs and harmful changes do the checks, the proofs and the tests catch?"""
