"""What `import malachi_model` offers to programs. `docs/guides/python.md` is its guide."""
