"""Lists and copies files while a running broker may remove them."""

import contextlib
import pathlib
import shutil


def find(folder: pathlib.Path, pattern: str) -> list[pathlib.Path]:
    """Like `Path.glob`, which fails before Python 3.12 if a directory vanishes during the search."""
    while True:
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            return list(folder.glob(pattern))


def copy_if_present(source: str, target: str) -> None:
    """A `copy_function` for `shutil.copytree`."""
    with contextlib.suppress(FileNotFoundError):
        shutil.copy2(source, target)
