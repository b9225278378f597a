"""What a budget may say, and what its timers and its connections mean."""
