"""Copy the docstrings of the Python client's blocking methods to their asyncio forms. .ci/clients runs this script.

Editors read docstrings from the source, so they would not show one that is assigned at run time. An asyncio method that
needs other text keeps its own docstring, which starts with a reference such as "See Network.serve.".

With the argument "fix", the script updates the copies. Otherwise, it fails if a copy is missing or outdated.
"""

import ast
import inspect
import sys
import textwrap
from collections.abc import Iterator
from pathlib import Path
from types import FunctionType

import mosaik


def docstrings() -> Iterator[tuple[FunctionType, str]]:
    """Yield each public asyncio method with the docstring that it must have."""
    for class_name in mosaik.__all__:
        if not class_name.startswith("Async"):
            continue
        blocking_class = getattr(mosaik, class_name.removeprefix("Async"), None)
        for name, method in inspect.getmembers(getattr(mosaik, class_name), inspect.isfunction):
            if name.startswith("_"):
                continue
            original = getattr(blocking_class, name, None)
            if original is None or (method.__doc__ or "").startswith(f"See {original.__qualname__}."):
                original = method
            if not original.__doc__:
                sys.exit(f"{original.__qualname__} has no docstring")
            yield method, original.__doc__.replace('a "with"', 'an "async with"')


def replace_docstring(source: str, qualified_name: str, docstring: str) -> str:
    """Return the source of a module with a new docstring for one of its methods."""
    method = next(
        member
        for owner in ast.parse(source).body
        if isinstance(owner, ast.ClassDef)
        for member in owner.body
        if isinstance(member, ast.FunctionDef | ast.AsyncFunctionDef)
        if f"{owner.name}.{member.name}" == qualified_name
    )
    first, lines = method.body[0], source.splitlines(keepends=True)
    start = first.lineno - 1
    while lines[start - 1].strip().startswith("#"):  # The docstring precedes the comment of the first statement.
        start -= 1
    end = first.end_lineno if ast.get_docstring(method) else start
    lines[start:end] = [textwrap.indent(f'"""{docstring}"""\n', " " * first.col_offset)]
    return "".join(lines)


def main() -> None:
    for method, docstring in dict(docstrings()).items():
        if method.__doc__ == docstring:
            continue
        if sys.argv[1:] != ["fix"]:
            sys.exit(f"the docstring of {method.__qualname__} differs from its blocking form: run .ci/clients fix")
        path = Path(inspect.getfile(method))
        path.write_text(replace_docstring(path.read_text(), method.__qualname__, docstring))


if __name__ == "__main__":
    main()
