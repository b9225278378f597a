"""Rules and stores that are wrong on purpose, and the means to put them in place."""
