"""The commands that judge whole clusters."""
