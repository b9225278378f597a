"""Output for human readers: explanations, counterexamples, pictures and the site."""
