"""Decides which differences from a release break a program."""

import re
from collections.abc import Collection, Iterator

from .surface import Facts

MISSING = {
    "literal": "a program can no longer build it: it has a private field or is non-exhaustive",
    "variants": "a program can no longer match it exhaustively",
    "dyn": "it can no longer be a trait object",
}
CHANGED = {"literal": "its fields changed", "variants": "its variants changed", "requires": "its required members changed"}


def with_generated_enums(enums: Collection[str], released: Facts) -> set[str]:
    """rkyv derives two enums with the same variants from each enum."""
    found = set(enums)
    for enum in enums:
        _, *members = released.get((enum, "impl rkyv::Archive"), "").split("; ")
        found.update(member.partition(" = ")[2] for member in members)
    return found


def breaks(released: Facts, current: Facts, growing_enums: Collection[str]) -> Iterator[str]:
    growing = with_generated_enums(growing_enums, released)
    aliased = {name for value in released.values() for name in re.findall(r" = (\?[\w#]+)", value)}
    removed = {key[0] for key in released if key not in current and key[1] in ("type", "variant")}
    for (subject, aspect), before in released.items():
        now = current.get((subject, aspect))
        if now == before or (subject in removed and aspect not in ("type", "variant")):
            continue
        # A literal or a pattern needs the type's name: a path, an alias or an associated type.
        if aspect in ("literal", "variants") and subject.startswith("?") and subject.partition("::")[0] not in aliased:
            continue
        if aspect == "traits":
            yield from (f"{subject}: no longer implements {trait}" for trait in before.split() if trait not in (now or "").split())
        elif now is None and aspect.startswith("impl "):
            yield f"{subject}: no longer implements {aspect.removeprefix('impl ')}"
        elif now is None:
            yield f"{subject}: {MISSING.get(aspect, 'removed')}"
        elif not (is_relaxed(aspect, before, now) or (aspect == "variants" and subject in growing and keeps_order(subject, before, now))):
            yield f"{subject}: {CHANGED.get(aspect, f'changed ({aspect})')}\n    released: {before}\n    now:      {now}"


def keeps_order(enum: str, before: str, now: str) -> bool:
    """A variant's position is its stored tag and its rank. Metrics are listed by subject, and their positions only index arrays."""
    return now.startswith(f"{before}, ") or enum.startswith("metrics::")


def is_relaxed(aspect: str, before: str, now: str) -> bool:
    if aspect == "requires":
        return set(now.split(", ")) <= {"-", *before.split(", ")}
    return aspect == "value" and now == f"const {before}"
