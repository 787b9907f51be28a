"""Quotes a value for systemd's EnvironmentFile (systemd.exec(5)). `environment` in files/host.py reads the same syntax."""

import re
from collections.abc import Callable


def quoted(value: object) -> str:
    text = str(value).lower() if isinstance(value, bool) else str(value)
    return '"' + re.sub(r'(["\\`$])', r"\\\1", text) + '"'


class FilterModule:
    def filters(self) -> dict[str, Callable[[object], str]]:
        return {"corelog_unit_quoted": quoted}
