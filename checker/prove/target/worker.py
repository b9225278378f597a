"""A process that proves the obligations named on its standard input, for `proof_run`.

The first command-line argument has the options as JSON. Each input line names an obligation, a
sample with wider bounds, or the large runs. The options' `details` have the fields of each sample.
"""

import json
import signal
import sys
from functools import cache
from pathlib import Path

from malachi_model.checker.model.target.defects.catalogue import target_defect_named
from malachi_model.checker.model.target.simulator.nodes import Roles
from malachi_model.checker.prove.engine.solving import QueryWriter
from malachi_model.checker.prove.proof_run import BROKEN_RULE, rule_error_json
from malachi_model.checker.prove.target.bounds.large_runs import LARGE_RUNS, refute_by_runs
from malachi_model.checker.prove.target.bounds.narrowing import Bounds
from malachi_model.checker.prove.target.bounds.sampling import Sample, Sampler
from malachi_model.checker.prove.target.last_proof import LastProof
from malachi_model.checker.prove.target.proof import prove_obligation
from malachi_model.checker.support.rule_errors import as_rule_error
from malachi_model.checker.support.supervision import supervise_rules


def main() -> None:
    """Write the result of each obligation as one line of JSON."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # an interrupt is for whoever started this
    supervise_rules()  # makes a rule raise if it hangs, exits or forgets to return its result
    # Keep the real standard output for the results. Whatever a role prints goes to standard error.
    answers = sys.stdout
    sys.stdout = sys.stderr
    given = json.loads(sys.argv[1])
    asked = given["asked"]  # the user's options
    defect = target_defect_named(given["defect"]) if given["defect"] else None
    bounds, folder = Bounds(asked["replicas"], asked["segments"]), asked["scripts"]
    roles = defect.roles if defect else Roles()
    samples = {name: Sample(**fields) for name, fields in given["details"].items()}
    last_proof = cache(LastProof)  # it is read once, and only if a sample needs it
    for name in map(str.strip, sys.stdin):
        # With `--smtlib`, each query to the solver is also written to a file.
        hear = None if folder is None else QueryWriter(Path(folder), name).write_query
        try:
            if name == LARGE_RUNS:
                result = refute_by_runs(asked["timeout"], roles)
            elif sample := samples.get(name):
                sampler = Sampler(sample.paths, last_proof().edited)
                result = prove_obligation(
                    sample.obligation, bounds, asked["timeout"], hear, roles, sampler
                )
                result["step"] = name
            else:
                result = prove_obligation(name, bounds, asked["timeout"], hear, roles)
        except BaseException as error:
            if (rule := as_rule_error(error)) is None:
                raise
            result = {BROKEN_RULE: rule_error_json(rule, name)}
        answers.write(json.dumps(result) + "\n")
        answers.flush()
