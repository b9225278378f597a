"""Splits a command's text at its verdict block, which follows the last empty line."""


def verdict_block(text):
    """Return the last paragraph of a command's output, which holds its verdict."""
    return text.rpartition("\n\n")[2]


def before_the_verdict(text):
    """Return a command's output without its last paragraph."""
    return text.rpartition("\n\n")[0]
