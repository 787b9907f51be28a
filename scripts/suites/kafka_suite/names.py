"""Names of tests, and patterns for them.

A method is named `TopicCommandTest#testCreate`. JUnit may invoke it several times with different parameters. Each invocation is a test,
and is named `TopicCommandTest#testCreate[1]`.
"""

import re

from . import SuiteError

PATTERN_SYNTAX = re.compile(r"[\w$*]+(#[\w*]+(\[\d+\])?)?")


def method_of(test: str) -> str:
    return test.partition("[")[0]


class NamePattern:
    """`Class`, `Class#method` or `Class#method[N]`, where `*` stands for any characters. A shorter form matches all tests below it."""

    def __init__(self, text: str) -> None:
        if not PATTERN_SYNTAX.fullmatch(text):
            raise SuiteError(f"{text!r} is not of the form Class, Class#method or Class#method[N], with * as the only wildcard")
        self.text = text
        self._regex = re.compile(re.escape(text).replace(r"\*", r"[\w$]*") + r"([#\[].*)?")

    def matches(self, name: str) -> bool:
        return self._regex.fullmatch(name) is not None
