"""Checks the syntax of our Mermaid sequence diagrams, without running Mermaid.

It knows only the lines that we write: participants, arrows, notes and shaded blocks (`GROUND`).
"""

import re

PARTICIPANT = re.compile(r" {4}participant (p\d+) as (\S.*)")
MESSAGE = re.compile(r" {4}(p\d+)(?:->>|-->>|--x)(p\d+): (\S.*)")
NOTE = re.compile(r" {4}Note over (p\d+)(?:,(p\d+))?: (\S.*)")
GROUND = re.compile(r" {4}rect rgba\([\d., ]+\)")
ESCAPED = re.compile(r"#\d+;")


def faults_of(diagram: str) -> list[str]:
    """Return the lines that are malformed, or that name an undeclared participant."""
    first, *lines = diagram.splitlines()
    participants: set[str] = set()
    faults = [] if first == "sequenceDiagram" else [first]
    # Write each `rect` as "(" and each `end` as ")". Blocks must be closed, and not nested.
    brackets = "".join("(" if GROUND.fullmatch(it) else ")" * (it == "    end") for it in lines)
    faults += [brackets] if brackets.replace("()", "") else []
    for line in (each for each in lines if each != "    end" and not GROUND.fullmatch(each)):
        declared = PARTICIPANT.fullmatch(line)
        used = MESSAGE.fullmatch(line) or NOTE.fullmatch(line)
        if declared is not None:
            participants.add(declared[1])
            text = declared[2]
        elif used is not None and {who for who in used.groups()[:2] if who} <= participants:
            text = used[3]
        else:
            faults.append(line)
            continue
        # Mermaid takes ";", "#" and the word `end` for syntax, unless they are escaped or quoted.
        bare = ESCAPED.sub("", text)
        if ";" in bare or "#" in bare or re.search(r'(?<!")\bend\b(?!")', bare):
            faults.append(line)
    return faults
