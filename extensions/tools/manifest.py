"""What the tools add to the core: see `checker/registry.py`."""

COMMANDS = {
    "compare": "extensions.tools.commands.compare:compare",
    "explore": "extensions.tools.commands.explore:explore",
    "mutants": "extensions.tools.commands.mutants:mutants",
    "site": "extensions.tools.commands.site:site",
    "draw": "extensions.tools.commands.site:draw",
}
EXPLAINERS = {"lessons": "extensions.tools.explorer.lesson_ids:CATALOGUES"}
SIZE_COMPARISONS = {"states": "extensions.tools.compare.changed_sizes"}
