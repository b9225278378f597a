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
OPTIONS = {
    "check --scheduler/--shard/--parts": "extensions.tools.distribution.shared_check:SharedRun",
    "simulate --scheduler": "extensions.tools.distribution.shared_check:connect_player",
    "spec --trace": "extensions.tools.mutants.breaking:stale_entries",
    "spec --break": "extensions.tools.mutants.breaking:rewrite_breaking_list",
}
SUCCESSORS = {
    "checker.tools.traceability.rule_links": "extensions.tools.mutants.breaking",
}
