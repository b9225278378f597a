"""The searches for counterexamples beyond the bounds of the proof, which `narrowing` lists."""
