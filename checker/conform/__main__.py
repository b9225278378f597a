"""The reference, or a wrong broker, as an adapter: `python -m malachi_model.checker.conform`.

The same as `malachi-model conform serve`, and quicker to start.
"""

import argparse
import sys

from malachi_model.checker.conform.serving import reference_adapter, serve, serve_socket


def main() -> None:
    """Answer until the harness says goodbye."""
    parser = argparse.ArgumentParser(prog="python -m malachi_model.checker.conform")
    parser.add_argument("--tcp", action="store_true")
    parser.add_argument("--wrong", metavar="DEFECT")
    given = parser.parse_args()
    if given.wrong is None:
        adapter = reference_adapter()
    else:
        from malachi_model.checker.conform import faulty  # noqa: PLC0415 - slow to import

        broker = faulty.faulty_broker_named(given.wrong)
        if broker is None:
            parser.error(f"there is no wrong broker {given.wrong}")
        adapter = broker.adapter()
    if given.tcp:
        serve_socket(adapter)
    else:
        serve(adapter, sys.stdin.buffer, sys.stdout.buffer)


if __name__ == "__main__":
    main()
