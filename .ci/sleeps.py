"""Refuses fixed waits in the Python files that its arguments name. Stories use `wait_until` or `sleep_at_least` instead.

It finds:

- the `sleep` of any module, `threading.Timer` and Playwright's `wait_for_timeout`;
- a call of `wait` with a timeout that does not come from `PATIENCE_SECONDS`, as in `Event().wait(2)`;
- `sleep` in the text of a script or in the words of a command. A text that is assigned to a name that ends in `_program`, in
  either case, may sleep: it is a client program, which may be slow on purpose.
"""

import ast
import itertools
import pathlib
import re
import sys
from collections.abc import Iterator

SLEEPING_MODULES = {"time", "asyncio", "anyio", "trio", "threading"}
SLEEPING_NAMES = {"sleep", "Timer", "call_later", "wait_for_timeout"}
SLEEP_IN_SCRIPT = re.compile(r"\bsleep +([\d$.{%\"]|$)|\bsleep\(|\bsetTimeout\(")
ADVICE = "wait for the event with wait_until, or use sleep_at_least (interop/harness/patience.py)"


def is_client_program(node: ast.AST) -> bool:
    """Whether this assigns a text to a name that ends in `_program`."""
    match node:
        case ast.Assign(targets=[ast.Name(id=name)], value=value) | ast.AnnAssign(target=ast.Name(id=name), value=ast.expr() as value):
            has_text = any(isinstance(part, ast.Constant) and isinstance(part.value, str) for part in ast.walk(value))
            return has_text and name.lower().endswith("_program")
        case _:
            return False


def is_docstring(node: ast.AST) -> bool:
    return isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)


def has_sleep_command(words: list[ast.expr]) -> bool:
    """Whether these are the words of a command that runs the program `sleep` with a duration."""
    for word, argument in itertools.pairwise(words):
        is_sleep = isinstance(word, ast.Constant) and word.value in ("sleep", "/bin/sleep", "/usr/bin/sleep")
        is_other_word = isinstance(argument, ast.Constant) and str(argument.value)[:1].isalpha()
        if is_sleep and not is_other_word:
            return True
    return False


def is_patient(timeout: str) -> bool:
    return timeout == "None" or ("PATIENCE_SECONDS" in timeout and "/" not in timeout)


def has_own_timeout(call: ast.Call) -> bool:
    """Whether this is a call of `wait` that ends after some time other than the limit of all stories."""
    timeouts = [keyword.value for keyword in call.keywords if keyword.arg == "timeout"]
    match call.func:
        case ast.Name(id="wait") | ast.Attribute(value=ast.Name(id="asyncio" | "futures") | ast.Attribute(attr="futures"), attr="wait"):
            # The functions of `concurrent.futures` and `asyncio` take the futures first.
            timeouts += call.args[1:2]
        case ast.Attribute(attr="wait"):
            timeouts += call.args[:1]
        case _:
            return False
    return not all(is_patient(ast.unparse(timeout)) for timeout in timeouts)


def is_fixed_wait(node: ast.expr | ast.stmt) -> bool:
    match node:
        case ast.ImportFrom(module=module, names=names) if module in SLEEPING_MODULES:
            return any(alias.name in SLEEPING_NAMES or alias.name == "*" for alias in names)
        case ast.Attribute(value=ast.Name(id="self")):
            # A class may have a method of this name, such as the fault that freezes a server.
            return False
        case ast.Attribute(attr=name):
            return name in SLEEPING_NAMES
        case ast.Call(args=words):
            return has_own_timeout(node) or has_sleep_command(words)
        case ast.List(elts=words) | ast.Tuple(elts=words):
            return has_sleep_command(words)
        case ast.JoinedStr():
            return bool(SLEEP_IN_SCRIPT.search(ast.unparse(node)))
        case ast.Constant(value=str(text)):
            return bool(SLEEP_IN_SCRIPT.search(text))
        case _:
            return False


def lines_with_fixed_waits(node: ast.AST) -> Iterator[int]:
    if is_client_program(node) or is_docstring(node):
        return
    if isinstance(node, ast.expr | ast.stmt) and is_fixed_wait(node):
        yield node.lineno
        return
    for child in ast.iter_child_nodes(node):
        yield from lines_with_fixed_waits(child)


def main(paths: list[str]) -> int:
    """Prints each fixed wait, and returns the exit code."""
    exit_code = 0
    for path in paths:
        for line in lines_with_fixed_waits(ast.parse(pathlib.Path(path).read_text(), path)):
            print(f"{path}:{line}: a fixed wait; {ADVICE}")
            exit_code = 1
    return exit_code


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
