"""Do the costs of the target protocol grow with its work?

Each case runs on a `Cluster` at two sizes, and counts what is sent. It fails if ten times the work
costs more than twelve times the records, or if an empty poll at 3,000 segments takes more than
twice the bytes of one at 10. The bytes are those of the JSON of `conform run --role`.
"""

from bench.arguments import new_parser
from testbed.target_costs import backlog, crowd, empty_poll, failover, healing

SMALL, LARGE, MOST_GROWTH = 30, 300, 12
FEW_SEGMENTS, MANY_SEGMENTS, MOST_POLL_GROWTH = 10, 3_000, 2


def main() -> None:
    """Measure, and print the ratios."""
    new_parser(__doc__).parse_args()
    too_costly = []
    for case in (crowd, backlog, failover, healing):
        small, large = case(SMALL), case(LARGE)
        print(case.__doc__)
        print(f"  {SMALL}: {small:,} records sent; {LARGE}: {large:,}; {large / small:.1f} times")
        if large > MOST_GROWTH * small:
            too_costly.append(case.__name__)
    few, many = empty_poll(FEW_SEGMENTS), empty_poll(MANY_SEGMENTS)
    print("Segments at an empty poll.")
    print(f"  {FEW_SEGMENTS}: {few:,} bytes; {MANY_SEGMENTS:,}: {many:,}; {many / few:.2f} times")
    if many > MOST_POLL_GROWTH * few:
        too_costly.append(empty_poll.__name__)
    if too_costly:
        raise SystemExit(f"these grow faster than their work: {', '.join(too_costly)}")


if __name__ == "__main__":
    main()
