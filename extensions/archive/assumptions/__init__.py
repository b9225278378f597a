"""The command `assumptions`, and the models in which an assumption does not hold."""
