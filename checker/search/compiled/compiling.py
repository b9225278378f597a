"""Compiles the search's inner loops (kernels) from Python to machine code, using LLVM.

Every value of a kernel is a signed 64-bit word, so there are no types to infer, and each Python
construct becomes a few lines of LLVM IR. A kernel may use assignments, `if`, `while`, `for` over
`range`, `break`, `return`, arithmetic, comparisons, `min`, `max`, the constants and functions of
its module, and the instructions of `memory`.

The translation is one recursive walk over the syntax tree. Each variable gets a slot on the stack,
and LLVM's optimiser later moves it to a register. For example, `x = y + 1` becomes:

    %n.0 = load i64, ptr %y.at
    %n.1 = add i64 %n.0, 1
    store i64 %n.1, ptr %x.at

The kernels are also valid Python, so the tests can compare the machine code with the interpreter.
"""

import ast
from collections.abc import Iterable, Mapping, Sequence
from itertools import count

import llvmlite.binding as llvm

OPERATORS: Mapping[type, str] = {
    ast.Add: "add",
    ast.Sub: "sub",
    ast.Mult: "mul",
    ast.BitAnd: "and",
    ast.BitOr: "or",
    ast.BitXor: "xor",
    ast.LShift: "shl",
    ast.RShift: "ashr",
}
COMPARISONS: Mapping[type, str] = {
    ast.Eq: "eq",
    ast.NotEq: "ne",
    ast.Lt: "slt",
    ast.LtE: "sle",
    ast.Gt: "sgt",
    ast.GtE: "sge",
}
ATTRIBUTES = 'nounwind null_pointer_is_valid "no-builtins"'
"""LLVM function attributes: no exceptions, no calls of the C library, and null is a valid pointer.

The last is needed because `PLACE` turns an integer into an address by adding it to null.
"""
PLACE = (
    "%step = mul i64 %b, {}\n%offset = add i64 %a, %step\n"
    "%place = getelementptr i8, ptr null, i64 %offset\n"
)
"""LLVM IR that computes the address of element `%b` of the array at `%a`, given its size."""
WORD, HALF = PLACE.format(8), PLACE.format(4)
INSTRUCTIONS: Mapping[str, tuple[str, str]] = {
    "load": ("ab", f"{WORD}%x = load i64, ptr %place\nret i64 %x"),
    "store": ("abc", f"{WORD}store i64 %c, ptr %place\nret i64 0"),
    "load_shared": ("ab", f"{WORD}%x = load atomic i64, ptr %place acquire, align 8\nret i64 %x"),
    "store_shared": ("abc", f"{WORD}store atomic i64 %c, ptr %place release, align 8\nret i64 0"),
    "swap": ("abc", f"{WORD}%x = atomicrmw xchg ptr %place, i64 %c acq_rel\nret i64 %x"),
    "call_c": (
        "ab",
        "%f = inttoptr i64 %a to ptr\n%x = trunc i64 %b to i32\ncall void %f(i32 %x)\nret i64 0",
    ),
    "load_half": ("ab", f"{HALF}%x = load i32, ptr %place\n%y = zext i32 %x to i64\nret i64 %y"),
    "store_half": ("abc", f"{HALF}%x = trunc i64 %c to i32\nstore i32 %x, ptr %place\nret i64 0"),
    "copy_words": (
        "abc",
        (
            "br label %test\ntest:\n%at = phi i64 [0, %start], [%next, %copy]\n"
            "%more = icmp slt i64 %at, %c\nbr i1 %more, label %copy, label %done\n"
            "copy:\n%x = call i64 @kernel.load(i64 %b, i64 %at)\n"
            "call i64 @kernel.store(i64 %a, i64 %at, i64 %x)\n"
            "%next = add i64 %at, 1\nbr label %test\ndone:\nret i64 0"
        ),
    ),
    # For reading: a fetch for writing would take shared tables away from the other core.
    "fetch": ("ab", f"{WORD}call void @llvm.prefetch(ptr %place, i32 0, i32 3, i32 1)\nret i64 0"),
    "shifted": ("ab", "%x = lshr i64 %a, %b\nret i64 %x"),
    "product": ("ab", "%x = mul i64 %a, %b\nret i64 %x"),
    "lowest_bit": ("a", "%x = call i64 @llvm.cttz(i64 %a, i1 true)\nret i64 %x"),
    "min": ("ab", "%x = call i64 @llvm.smin(i64 %a, i64 %b)\nret i64 %x"),
    "max": ("ab", "%x = call i64 @llvm.smax(i64 %a, i64 %b)\nret i64 %x"),
    "floor": (
        "ab",
        (
            "%rounded = sdiv i64 %a, %b\n%rest = srem i64 %a, %b\n%signs = xor i64 %rest, %b\n"
            "%down = ashr i64 %signs, 63\n%exact = icmp eq i64 %rest, 0\n"
            "%less = select i1 %exact, i64 0, i64 %down\n%x = add i64 %rounded, %less\nret i64 %x"
        ),
    ),
}
"""The parameters and LLVM IR body of each primitive of compiled code, such as `load`."""


def host_cpu() -> tuple[str, str]:
    """Return the name and features of this processor; empty strings if LLVM does not know them."""
    try:
        return llvm.get_host_cpu_name(), llvm.get_host_cpu_features().flatten()
    except RuntimeError:
        return "", ""


def compile_to_object(
    source: str, constants: Mapping[str, object], called: Iterable[str], level: int = 2
) -> bytes:
    """Compile Python source to an object file that exports the functions named in `called`.

    Each is exported as `kernel.NAME`. `constants` has the globals of the source's module, whose
    integers are compiled in. The code is for this processor, and `level` says how much LLVM
    optimises it. Raises SyntaxError for a construct that this compiler does not support.
    """
    target = llvm.Target.from_default_triple().create_target_machine(
        *host_cpu(), opt=level, jit=True
    )
    module = llvm.parse_assembly(translate_to_ir(source, constants, set(called)))
    module.triple, module.data_layout = target.triple, str(target.target_data)
    module.verify()
    options = llvm.create_pipeline_tuning_options(speed_level=level)
    options.loop_vectorization = options.slp_vectorization = False  # measured to be no quicker
    options.loop_unrolling = level > 1
    passes = llvm.create_pass_builder(target, options)
    passes.getModulePassManager().run(module, passes)
    code: bytes = target.emit_object(module)
    return code


def translate_to_ir(source: str, constants: Mapping[str, object], called: set[str]) -> str:
    """Translate a module's functions to LLVM IR. Functions not in `called` are inlined."""
    texts = [
        _define(name, parameters, f"start:\n{body}", is_called=False)
        for name, (parameters, body) in INSTRUCTIONS.items()
    ]
    nodes = [each for each in ast.parse(source).body if isinstance(each, ast.FunctionDef)]
    # A primitive's parameters are a string such as "ab", with one letter for each.
    arities = {name: len(parameters) for name, (parameters, _) in INSTRUCTIONS.items()}
    arities |= {each.name: len(each.args.args) for each in nodes}
    for node in nodes:
        function = FunctionTranslator(node, constants, arities)
        body = "\n".join(function.lines)
        texts.append(_define(node.name, function.parameters, body, is_called=node.name in called))
    return "\n".join(texts)


def _define(name: str, parameters: Sequence[str], body: str, *, is_called: bool) -> str:
    """Return a function's LLVM IR. It is exported if Python calls it, and otherwise inlined."""
    linkage, inlined = ("", "") if is_called else ("internal", "alwaysinline")
    signature = ", ".join(f"i64 %{each}" for each in parameters)
    return f"define {linkage} i64 @kernel.{name}({signature}) {inlined} {ATTRIBUTES} {{\n{body}\n}}"


class FunctionTranslator:
    """Translates one function to LLVM IR.

    Variables are on the stack; LLVM moves them to registers.
    """

    def __init__(
        self, node: ast.FunctionDef, constants: Mapping[str, object], arities: Mapping[str, int]
    ) -> None:
        """Translate the function `node` at once, and leave the IR of its body in `lines`.

        `constants` has the module's globals, and `arities` has the number of parameters of each
        function that may be called.
        """
        self._constants, self._arities = constants, arities
        self._numbers = count()
        self._exits: list[str] = []
        """The label that `break` jumps to, for each enclosing loop."""
        self.parameters = [each.arg for each in node.args.args]
        names = (each for each in ast.walk(node) if isinstance(each, ast.Name))
        stored = {each.id for each in names if isinstance(each.ctx, ast.Store)}
        self._variables = stored.union(self.parameters)
        # The variable `x` lives in a stack slot, whose address is in the register `%x.at`.
        self.lines = ["start.0:", *(f"%{each}.at = alloca i64" for each in sorted(self._variables))]
        self.lines += [f"store i64 %{each}, ptr %{each}.at" for each in self.parameters]
        self._emit_block(node.body[1:] if ast.get_docstring(node) else node.body)
        # Every function returns an integer, so one that runs to its end returns 0.
        self.lines.append("ret i64 0")

    def _emit_block(self, statements: Sequence[ast.stmt]) -> None:
        """Emit code for a series of statements."""
        for each in statements:
            self._emit_statement(each)

    def _emit_statement(self, node: ast.stmt) -> None:  # noqa: C901 - a case for each construct
        """Emit code for one statement. Raises SyntaxError if it is of an unsupported kind."""
        match node:
            case ast.Assign(targets, value):
                # All values are computed before any is stored, so that `a, b = b, a` works.
                values = [self._emit_expr(each) for each in _elements(value)]
                for target in targets:
                    for name, each in zip(_elements(target), values, strict=True):
                        self._emit_store(name, each)
            case ast.AugAssign(target, operator, value):
                self._emit_store(target, self._emit_expr(ast.BinOp(target, operator, value)))
            case ast.Expr(value):
                self._emit_expr(value)
            case ast.Return(value):
                self._end_block(f"ret i64 {self._emit_expr(value) if value else 0}")
            case ast.Break():
                self._end_block(f"br label %{self._exits[-1]}")
            case ast.If(test, body, otherwise):
                else_label, end = self._emit_branch(self._emit_is_nonzero(test)), self._fresh_name()
                self._emit_block(body)
                self.lines += [f"br label %{end}", f"{else_label}:"]
                self._emit_block(otherwise)
                self._begin_block(end)
            case ast.While(test, body, []):
                head = self._begin_block(self._fresh_name())
                self._exits.append(self._emit_branch(self._emit_is_nonzero(test)))
                self._emit_body_and_close_loop(head, body)
            case ast.For(target, ast.Call(ast.Name("range"), [_] | [_, _] as bounds), body, []):
                # `range(n)` begins at 0. The counter is hidden, so the body may assign to `target`.
                first, last = ["0", *map(self._emit_expr, bounds)][-2:]
                counter, head = self._emit_temporary(first), self._begin_block(self._fresh_name())
                current = self._emit(f"load i64, ptr {counter}")
                self._exits.append(self._emit_branch(self._emit(f"icmp slt i64 {current}, {last}")))
                self.lines.append(f"store i64 {self._emit(f'add i64 {current}, 1')}, ptr {counter}")
                self._emit_store(target, current)
                self._emit_body_and_close_loop(head, body)
            case _:
                raise _unsupported_error(node)

    def _emit_body_and_close_loop(self, head: str, body: Sequence[ast.stmt]) -> None:
        """Emit a loop's body, the jump back to the label `head`, and the label after the loop.

        The caller has pushed that last label onto `_exits`, and this method pops it.
        """
        self._emit_block(body)
        self.lines += [f"br label %{head}", f"{self._exits.pop()}:"]

    def _emit_expr(self, node: ast.expr) -> str:  # noqa: PLR0911 - one for each construct
        """Emit code for an expression, and return the register or constant with its value."""
        match node:
            case ast.Name(name) if name in self._variables:
                return self._emit(f"load i64, ptr %{name}.at")
            case ast.Name(name) if isinstance(constant := self._constants.get(name), int):
                return str(int(constant))
            case ast.Constant(int(constant)):
                return str(int(constant))
            case ast.BinOp(left, ast.FloorDiv(), right):
                # LLVM's division rounds towards zero, but Python's rounds down.
                return self._emit_call("floor", [left, right])
            case ast.BinOp(left, operator, right) if type(operator) in OPERATORS:
                name = OPERATORS[type(operator)]
                return self._emit(f"{name} i64 {self._emit_expr(left)}, {self._emit_expr(right)}")
            case ast.UnaryOp(ast.USub() | ast.Invert() as operator, operand):
                # `-x` is `0 - x`, and `~x` is `-1 - x`.
                zero = 0 if isinstance(operator, ast.USub) else -1
                return self._emit(f"sub i64 {zero}, {self._emit_expr(operand)}")
            case ast.Compare(left, [operator], [right]) if type(operator) in COMPARISONS:
                name = COMPARISONS[type(operator)]
                comparison = self._emit(
                    f"icmp {name} i64 {self._emit_expr(left)}, {self._emit_expr(right)}"
                )
                return self._emit(f"zext i1 {comparison} to i64")
            case ast.Call(ast.Name("min" | "max" as name) as function, [first, *rest]) if rest[1:]:
                # `min(a, b, c)` becomes `min(a, min(b, c))`.
                return self._emit_call(name, [first, ast.Call(function, rest, [])])
            case ast.Call(ast.Name(name), arguments, []):
                return self._emit_call(name, arguments)
            case _:
                return self._emit_conditional(node)

    def _emit_conditional(self, node: ast.expr) -> str:
        """Emit code for a conditional or short-circuit expression, and return its register."""
        # Each path stores its value in `result` and jumps to `end`. Both cases leave the code at
        # the path that evaluates `last`: the `else` value, or the last operand of `and` or `or`.
        result, end = self._emit_temporary("0"), self._fresh_name()
        match node:
            case ast.IfExp(test, body, last):
                else_label = self._emit_branch(self._emit_is_nonzero(test))
                self.lines.append(f"store i64 {self._emit_expr(body)}, ptr {result}")
                self.lines += [f"br label %{end}", f"{else_label}:"]
            case ast.BoolOp(operator, [*operands, last]):
                for operand in operands:
                    value, next_label = self._emit_expr(operand), self._fresh_name()
                    # `and` goes on after a value that is not 0, and `or` after one that is.
                    name = "ne" if isinstance(operator, ast.And) else "eq"
                    goes_on = self._emit(f"icmp {name} i64 {value}, 0")
                    self.lines.append(f"store i64 {value}, ptr {result}")
                    branch = f"br i1 {goes_on}, label %{next_label}, label %{end}"
                    self.lines += [branch, f"{next_label}:"]
            case _:
                raise _unsupported_error(node)
        self.lines.append(f"store i64 {self._emit_expr(last)}, ptr {result}")
        self._begin_block(end)
        return self._emit(f"load i64, ptr {result}")

    def _emit_call(self, name: str, arguments: Sequence[ast.expr]) -> str:
        """Emit a call of another kernel or of a primitive, and return the result's register."""
        if self._arities.get(name) != len(arguments):
            raise _unsupported_error(ast.Call(ast.Name(name), list(arguments), []))
        argument_list = ", ".join(f"i64 {self._emit_expr(each)}" for each in arguments)
        return self._emit(f"call i64 @kernel.{name}({argument_list})")

    def _emit_is_nonzero(self, node: ast.expr) -> str:
        """Emit code that tests whether an expression is true, and return the test's register."""
        return self._emit(f"icmp ne i64 {self._emit_expr(node)}, 0")

    def _emit_store(self, target: ast.expr, value: str) -> None:
        """Emit code that assigns a register or a constant to the variable `target`."""
        if not isinstance(target, ast.Name):
            raise _unsupported_error(target)
        self.lines.append(f"store i64 {value}, ptr %{target.id}.at")

    def _fresh_name(self) -> str:
        """Return a new name for a register or a label. The dot keeps it apart from Python names."""
        return f"n.{next(self._numbers)}"

    def _emit(self, instruction: str) -> str:
        """Append an IR instruction that assigns to a new register, and return that register."""
        register = f"%{self._fresh_name()}"
        self.lines.append(f"{register} = {instruction}")
        return register

    def _emit_temporary(self, value: str) -> str:
        """Allocate a temporary stack variable, store a value in it, and return its name."""
        cell = f"%{self._fresh_name()}"
        # LLVM moves a variable to a register only if it is allocated in the function's first block.
        self.lines.insert(1, f"{cell} = alloca i64")
        self.lines.append(f"store i64 {value}, ptr {cell}")
        return cell

    def _emit_branch(self, condition: str) -> str:
        """Emit a conditional branch and start its `then` block; return the label for `else`."""
        yes, no = self._fresh_name(), self._fresh_name()
        self.lines += [f"br i1 {condition}, label %{yes}, label %{no}", f"{yes}:"]
        return no

    def _begin_block(self, label: str) -> str:
        """Jump to a new basic block named `label`, start it, and return the label."""
        self.lines += [f"br label %{label}", f"{label}:"]
        return label

    def _end_block(self, instruction: str) -> None:
        """End the current basic block with `instruction`, and begin a new one."""
        self.lines += [instruction, f"{self._fresh_name()}:"]


def _elements(node: ast.expr) -> Sequence[ast.expr]:
    """Return the elements of a tuple expression, or else the expression alone in a list."""
    return node.elts if isinstance(node, ast.Tuple) else [node]


def _unsupported_error(node: ast.stmt | ast.expr) -> SyntaxError:
    """Return the error for Python code that this compiler cannot translate."""
    return SyntaxError(f"a kernel cannot use `{ast.unparse(node).splitlines()[0]}`")
