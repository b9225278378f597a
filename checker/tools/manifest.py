"""What the tools add to the core: see `checker/registry.py`."""

COMMANDS = {
    "compare": "checker.commands.tools.compare:compare",
    "explore": "checker.commands.tools.explore:explore",
    "mutants": "checker.commands.tools.mutants:mutants",
    "site": "checker.commands.tools.site:site",
    "draw": "checker.commands.tools.site:draw",
}
EXPLAINERS = {"lessons": "checker.tools.explorer.lesson_ids:CATALOGUES"}
SIZE_COMPARISONS = {"states": "checker.tools.compare.changed_sizes"}
