"""The Python files of the checkout."""

import ast
import pathlib
import re


def python_files(folder: pathlib.Path) -> list[pathlib.Path]:
    """Modules and commands."""
    files = sorted(path for path in folder.rglob("*") if path.is_file() and "node_modules" not in path.parts)
    return [path for path in files if path.suffix == ".py" or not path.suffix and re.match(rb"#!.*python", path.read_bytes())]


def imported_packages(path: pathlib.Path) -> set[str]:
    """The first part of each absolute import."""
    nodes = list(ast.walk(ast.parse(path.read_text())))
    modules = [alias.name for node in nodes if isinstance(node, ast.Import) for alias in node.names]
    modules += [node.module for node in nodes if isinstance(node, ast.ImportFrom) and not node.level]
    return {module.partition(".")[0] for module in modules}
