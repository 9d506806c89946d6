"""Lists and parses the project's files for the tests in this directory."""

import ast
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PACKAGES = ("rke2_acceptance", "fixtures", "machines", "tests")
CHECKED = (*PACKAGES, "bench", "docs", "first_contact", "selftests")


@cache
def modules():
    """Return the path of every Python module of the product, by dotted name."""
    return {
        dotted(path): path
        for package in PACKAGES
        for path in sorted((ROOT / package).rglob("*.py"))
        if "__pycache__" not in path.parts
    }


def dotted(path):
    """Return the dotted module name of a file. An `__init__.py` has the name of its package."""
    parts = path.relative_to(ROOT).with_suffix("").parts
    return ".".join(parts[:-1] if parts[-1] == "__init__" else parts)


def text_files():
    """Return the project's text files, without caches, lock files and binary files."""
    top = [path for path in ROOT.iterdir() if path.is_file() and path.name != ".git"]
    deep = [
        path
        for folder in (*CHECKED, ".ci", ".github", "inventories")
        for path in (ROOT / folder).rglob("*")
        if path.is_file() and "__pycache__" not in path.parts
    ]
    return sorted(
        path for path in top + deep if path.suffix not in {".png", ".lock", ".sum", ".xz"}
    )


@cache
def parsed(path):
    """Return the file's syntax tree."""
    return ast.parse(path.read_text("utf-8"), filename=str(path))


@cache
def imports(path, *, run_time=False):
    """Return the dotted names of the modules that a file imports.

    With `run_time`, lazy imports and those under `if TYPE_CHECKING:` are left out.
    """
    project_modules = modules()
    imported = set()
    tree = parsed(path)
    type_checking_blocks = [
        statement
        for statement in tree.body
        if run_time
        and isinstance(statement, ast.If)
        and ast.unparse(statement.test) == "TYPE_CHECKING"
    ]
    for node in (
        node
        for statement in tree.body
        if statement not in type_checking_blocks
        if not (run_time and getattr(statement, "is_lazy", False))
        for node in ast.walk(statement)
    ):
        if isinstance(node, ast.Import):
            imported |= {alias.name for alias in node.names}
        elif isinstance(node, ast.ImportFrom):
            base = _absolute(node, path)
            names = {f"{base}.{alias.name}" for alias in node.names}
            imported |= {name if name in project_modules else base for name in names}
    return frozenset(imported)


def _absolute(node, path):
    """Return the absolute name of the module in a `from … import …` statement."""
    if not node.level:
        return node.module or ""
    here = path.parent.relative_to(ROOT).parts
    return ".".join([*here[: len(here) - node.level + 1], *([node.module] if node.module else [])])


def read_inventory_page():
    """Return the text of the manual's page that describes the keys of an inventory."""
    return (ROOT / "docs" / "inventory.md").read_text("utf-8")
