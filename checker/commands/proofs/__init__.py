"""The commands that run the prover."""
