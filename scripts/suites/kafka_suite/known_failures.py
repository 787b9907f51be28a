"""The list of the tests that Corelog does not pass, from known-failures.txt."""

import enum
from collections.abc import Collection
from dataclasses import dataclass

from . import SuiteError
from .names import NamePattern
from .sections import parse_sections


class Category(enum.Enum):
    """known-failures.txt explains the values."""

    DIFFERS = "differs"
    WORDING = "wording"
    DETAIL = "detail"
    MISSING = "missing"
    NOT_APPLICABLE = "n/a"
    ARTEFACT = "artefact"


@dataclass(frozen=True)
class KnownFailure:
    pattern: NamePattern
    category: Category
    reason: str


@dataclass(frozen=True)
class KnownFailures:
    entries: list[KnownFailure]

    @classmethod
    def parse(cls, text: str) -> KnownFailures:
        categories = {category.value: category for category in Category}
        entries = []
        for section in parse_sections(text):
            category, _, reason = section.heading.partition(": ")
            if category not in categories or not reason:
                raise SuiteError(f"{section.heading!r} is not of the form CLASS: REASON, with a class out of {', '.join(categories)}")
            entries += [KnownFailure(pattern, categories[category], reason) for pattern in section.patterns]
        return cls(entries)

    def find(self, test: str) -> KnownFailure | None:
        """The first entry that matches counts."""
        return next((entry for entry in self.entries if entry.pattern.matches(test)), None)

    def unused(self, tests: Collection[str]) -> list[KnownFailure]:
        """The entries that count for none of these tests, because they match none or because earlier entries hide them."""
        used = {self.find(test) for test in tests}
        return [entry for entry in self.entries if entry not in used]
