"""Edits the text of `reference/machine`, and imports the result beside the real machine."""

import ast
import sys
from contextlib import contextmanager
from importlib import import_module
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path
from tempfile import mkdtemp
from textwrap import dedent, indent
from types import SimpleNamespace
from unittest.mock import patch

from malachi_model import checker, reference
from malachi_model.checker.rules.todays_rules import rules_for_callers
from malachi_model.reference import machine
from malachi_model.reference.repair_table import REPAIRS

MACHINE = machine.__name__
ITS_SEARCH = f"{checker.__name__}.machine"
PROTOCOLS = {
    "documented": ("documented", frozenset()),
    "today": ("today", frozenset()),
    "repaired": ("documented", frozenset(REPAIRS)),
}


class Sources:
    """The text of each module of the machine. All methods but `imported` edit it."""

    def __init__(self):
        paths = Path(machine.__file__).parent.glob("*.py")
        self.texts = {path.stem: path.read_text("utf-8") for path in paths}

    def replace(self, module, old, new):
        """Replace some text that a module has once."""
        assert self.texts[module].count(old) == 1, f"{module}.py has changed: adapt {old!r}"
        self.texts[module] = self.texts[module].replace(old, new)

    def append(self, module, code):
        """Add code at the end of a module, which may be a new one."""
        self.texts[module] = f"{self.texts.get(module, '')}\n\n{dedent(code)}\n"

    def begin_with(self, function, code):
        """Add code after the docstring of a function, such as `actions.seal`."""
        module, name = function.split(".")
        lines = self.texts[module].splitlines(keepends=True)
        nodes = ast.walk(ast.parse(self.texts[module]))
        (found,) = (it for it in nodes if isinstance(it, ast.FunctionDef) and it.name == name)
        first = found.body[1 if ast.get_docstring(found) else 0]
        lines.insert(first.lineno - 1, indent(f"{dedent(code)}\n", " " * first.col_offset))
        self.texts[module] = "".join(lines)

    def add_member(self, code):
        """Add a variable or method to `State`."""
        line = "    step: Step = field("
        self.replace("state", line, indent(f"{dedent(code)}\n", "    ") + line)

    def add_action(self, name, body, choices="[()]", parameters="state"):
        """Add a spontaneous action."""
        self._define("actions", "# All actions", f"{name}({parameters})", body)
        self.replace("actions", "    # Faults\n", f"    {name}: {choices},\n    # Faults\n")

    def add_message(self, name, body, listed="TO_FRONTENDS", parameters="state"):
        """Add a kind of message."""
        self._define("actions", "# All actions", f"{name}({parameters})", body)
        self._list("actions", f"{listed}: tuple[Action, ...] = (", name)

    def add_invariant(self, name, body, listed="ALWAYS"):
        """Add an invariant."""
        self._define("invariants", "# Safety", f"{name}(state)", body)
        self._list("invariants", f"\n{listed} = (", name)

    def _define(self, module, above, head, body):
        code = f"def {head}:\n{indent(dedent(body), '    ')}"
        self.replace(module, above, f"{code}\n\n\n{above}")

    def _list(self, module, start, name):
        self.replace(module, start, f"{start}{name}, ")

    @contextmanager
    def imported(self, folder):
        """Within the block, the edited machine stands in for the real one. Yield its modules."""
        folder = Path(mkdtemp(dir=folder))
        for module, text in self.texts.items():
            (folder / f"{module}.py").write_text(text, "utf-8")
        (folder / "optional").symlink_to(Path(machine.__file__).with_name("optional"))
        spec = spec_from_file_location(MACHINE, folder / "__init__.py")
        Machine()  # so that all else which it needs is imported for good
        real = _take_modules()
        sys.modules[MACHINE] = package = module_from_spec(spec)
        try:
            with patch.object(reference, "machine", package), patch.object(checker, "machine"):
                yield Machine()
        finally:
            _take_modules()
            sys.modules.update(real)


def _take_modules():
    names = [it for it in sys.modules if f"{it}.".startswith((f"{MACHINE}.", f"{ITS_SEARCH}."))]
    return {name: sys.modules.pop(name) for name in names}


class Machine(SimpleNamespace):
    """The modules of the machine that is now imported, and those of its search."""

    def __init__(self):
        for name in ("state", "actions", "invariants"):
            setattr(self, name, import_module(f"{MACHINE}.{name}"))
        for name in ("searching.model", "searching.passes", "counterexamples.transitions"):
            setattr(self, name.partition(".")[2], import_module(f"{ITS_SEARCH}.{name}"))

    def start(self, protocol, **constants):
        """Return the initial state of one of the `PROTOCOLS`."""
        rules = rules_for_callers(*PROTOCOLS[protocol])
        return self.state.initial(rules, is_today=protocol == "today", **constants)

    def model_of(self, budget, protocol="documented", **constants):
        """Return the model with a budget, such as `{"produce": 1}`."""
        return self.model.machine_model("machine", self.start(protocol, **constants), budget)
