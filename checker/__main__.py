"""Entry point for `python -m checker`, which runs the `malachi-model` command."""

from malachi_model.checker.commands.entry import main

main()
