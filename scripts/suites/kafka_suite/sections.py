"""The format of tests.txt and known-failures.txt: headings, each followed by indented patterns."""

from dataclasses import dataclass

from . import SuiteError
from .names import NamePattern


@dataclass(frozen=True)
class Section:
    heading: str
    patterns: list[NamePattern]


def parse_sections(text: str) -> list[Section]:
    """A heading may take several lines. A line that starts with `#` is a comment."""
    sections: list[Section] = []
    heading_lines: list[str] = []
    for line in text.splitlines():
        if line.strip().startswith("#"):
            continue
        if not line.strip():
            _reject_dangling(heading_lines)
        elif not line[0].isspace():
            heading_lines.append(line.strip())
        else:
            if heading_lines:
                sections.append(Section(" ".join(heading_lines), []))
                heading_lines = []
            if not sections:
                raise SuiteError(f"no heading precedes {line.strip()!r}")
            sections[-1].patterns.extend(map(NamePattern, line.split()))
    _reject_dangling(heading_lines)
    return sections


def _reject_dangling(heading_lines: list[str]) -> None:
    if heading_lines:
        raise SuiteError(f"no indented pattern follows {heading_lines[-1]!r}")
