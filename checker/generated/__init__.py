"""Data that commands write. `README.md` in this folder names the command for each file."""
