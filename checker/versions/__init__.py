"""Versions of the rules: how they are recorded, compared, loaded and probed.

`check`, `prove` and `compare` all ask the same questions after an edit: what differs from the rules
that were last accepted, and has that code run? Each question has one answer, in one module.

- The baseline: `recorded_rules` keeps the accepted rules, in a `record_format`. `snapshots` makes
  sure that a record is of the source that a run has tried.
- The diff: `definitions` finds the functions and constants that differ, and `branches` the parts of
  a function. `declarations` picks the edits that no run would show, and `edited_numbers` the
  limits that runs should try.
- The loader: `loading` makes a module from a source. With it, `rule_copies` runs another version
  beside the imported one.
- The prober: `probes` makes the branches that a tool has chosen report when they are taken.
  `watched_edits` and `probed_invariants` use it to gather `evidence` that a user's code has run.
  `tracing` watches code that has no probes.
- The patcher: `patching` changes loaded functions for a while, and clears the caches around that.
- The fuzzer: `function_comparison` calls both versions of a function, with arguments from
  `real_calls` and `mutated_values`. `step_counts` limits each call, and `shared_guards` tries
  the side of a condition that no input takes in either version.

`rule_edits` puts these together for the check of an edit, and is the best place to begin. `edits`
names the edited definitions in the report of a failure.
"""
