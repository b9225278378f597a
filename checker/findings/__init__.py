"""The parts of `malachi-model findings`, with a module for each of its larger options."""
