"""How well `conform run` explains the defective brokers that ship, and how tight its lists are.

`python -m bench.detection.causes` prints for how many the first cause names the rule of the
defect. It then writes a list of known failures for each, and counts the brokers with a second
defect that pass it.
"""

from bench.arguments import new_parser
from malachi_model.checker.conform.frontend.stand_ins.defective import FAULTY_BROKERS
from testbed.defects.causes import first_rule_id, passes, results_of, rule_ids_of

BROKERS = tuple(each for each in FAULTY_BROKERS if not each.protocol_bug)


def main() -> None:
    """Print both figures."""
    new_parser(__doc__).parse_args()
    results = {each.name: results_of(each) for each in BROKERS}
    missed = [
        each.name for each in BROKERS if first_rule_id(results[each.name]) not in rule_ids_of(each)
    ]
    print(f"the first cause names the rule: {len(BROKERS) - len(missed)} of {len(BROKERS)}")
    print(f"another rule: {', '.join(missed)}")
    # Where the first defect does not show, a broker with both behaves as one with the second.
    pairs = passed = 0
    for one in results.values():
        failed = {each.scenario.id for each in one if each.mismatch}
        for other in results.values():
            if further := [e for e in other if e.mismatch and e.scenario.id not in failed]:
                pairs += 1
                passed += passes(one, further)
    print(f"pairs whose second defect fails a further scenario: {pairs}; passed: {passed}")


if __name__ == "__main__":
    main()
