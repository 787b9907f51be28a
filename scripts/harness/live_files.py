"""Copies files while a running broker may remove them."""

import contextlib
import shutil


def copy_if_present(source: str, target: str) -> None:
    """A `copy_function` for `shutil.copytree`."""
    with contextlib.suppress(FileNotFoundError):
        shutil.copy2(source, target)
