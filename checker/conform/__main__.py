"""Serves the reference or a defective frontend: `python -m malachi_model.checker.conform`.

This is the same as `malachi-model conform serve`, but starts faster.
"""

import argparse
import sys

from malachi_model.checker.conform.frontend.stand_ins.serving import (
    reference_adapter,
    serve_process,
)
from malachi_model.checker.rules.repairs import with_dependencies
from malachi_model.checker.support.rule_errors import as_rule_error
from malachi_model.checker.support.supervision import supervise_rules
from malachi_model.checker.support.wording import DataFileError
from malachi_model.reference.repair_table import REPAIRS


def main() -> None:
    """Serve the reference or a defective frontend, as the options say, until `bye` arrives."""
    parser = argparse.ArgumentParser(prog="python -m malachi_model.checker.conform")
    parser.add_argument("--tcp", action="store_true")
    parser.add_argument("--wrong", metavar="DEFECT")
    parser.add_argument("--repaired", action="store_true")
    parser.add_argument("--repairs", metavar="NAME,...", default="")
    given = parser.parse_args()
    supervise_rules()
    try:
        chosen = REPAIRS if given.repaired else given.repairs.replace(",", " ").split()
        repairs = with_dependencies(chosen)
    except DataFileError as error:
        parser.error(str(error))
    if given.wrong is None:
        adapter = reference_adapter(repairs=repairs)
    else:
        from malachi_model.checker.conform.frontend.stand_ins import defective  # noqa: PLC0415 - slow to import

        broker = defective.faulty_broker_named(given.wrong)
        if broker is None:
            parser.error(f"there is no defective frontend {given.wrong}")
        adapter = broker.adapter(repairs)
    serve_process(adapter, tcp=given.tcp)


if __name__ == "__main__":
    try:
        main()
    except BaseException as error:
        if (rule := as_rule_error(error)) is None:
            raise
        sys.stderr.write(f"{rule}\n")
        sys.exit(2)
