"""Lists what a program can use through one crate.

An item is named by its path in that crate, so it may move between the inner crates. A type without such a path, which a program gets
from a signature or a field, is named `?Type`.
"""

import collections
import itertools
from collections.abc import Iterator

from .rustdoc import Crate, Item, UnreadableApi, Workspace
from .signatures import Signatures, predicates, references

# The subject of a fact, and its aspect. README.md lists the aspects.
Key = tuple[str, str]
Facts = dict[Key, str]

# The compiler implements these traits, and stable Rust cannot name them.
UNSTABLE_TRAITS = {"std::marker::Freeze", "std::marker::UnsafeUnpin", "std::marker::StructuralPartialEq", "std::clone::TrivialClone"}
NAMESPACES = {"function": "value", "constant": "value", "static": "value", "assoc_const": "value", "macro": "macro"}


def namespace(item: Item) -> str:
    return NAMESPACES.get(item.kind, "type")


def exports(workspace: Workspace, module: Item) -> dict[Key, Item | str]:
    named: dict[Key, Item | str] = {}
    globbed: dict[Key, Item | str] = {}
    for child in module.children(module.inner["variants" if module.kind == "enum" else "items"]):
        if child.kind != "use":
            named[child.name, namespace(child)] = child
            continue
        target = workspace.resolve(child.crate, child.inner["id"])
        if not child.inner["is_glob"]:
            named[child.inner["name"], "type" if isinstance(target, str) else namespace(target)] = target
        elif isinstance(target, Item):
            globbed |= exports(workspace, target)
        else:
            raise UnreadableApi(f"{target}::* is outside the workspace: export its items by name")
    return globbed | named


def paths(workspace: Workspace, module: Item, prefix: str = "") -> Iterator[tuple[Key, Item | str]]:
    for (name, aspect), target in exports(workspace, module).items():
        yield (prefix + name, aspect), target
        if isinstance(target, Item) and target.kind == "module":
            yield from paths(workspace, target, f"{prefix}{name}::")


class Surface:
    """With `released`, only released paths and members are described, and the others are listed in `additions` or `hidden_additions`.

    New items therefore cannot change the names of the released items.
    """

    def __init__(self, workspace: Workspace, root: str, released: Facts | None = None) -> None:
        self.facts: Facts = {}
        self.additions: set[str] = set()
        self.hidden_additions: set[str] = set()
        self.workspace = workspace
        self.released = released
        self.names: dict[Item, str] = {}
        self.undescribed: collections.deque[Item] = collections.deque()
        self.described_impls: set[Item] = set()
        found = dict(paths(workspace, workspace.crate(root).root))
        for key in sorted(found, key=lambda key: (key[0].count("::"), key)):
            self.add_path(key, found[key])
        while self.undescribed:
            while self.undescribed:
                self.add_item(self.undescribed.popleft())
            # An associated type can lead to further types.
            self.add_trait_impls()

    def is_new(self, key: Key) -> bool:
        return self.released is not None and key not in self.released

    def add_path(self, key: Key, target: Item | str) -> None:
        if self.is_new(key):
            self.additions.add(key[0])
        elif isinstance(target, str):
            self.facts[key] = f"use {target}"
        elif target.kind == "module":
            self.facts[key] = "mod"
        elif target in self.names:
            self.facts[key] = f"use {self.names[target]}"
        else:
            self.names[target] = key[0]
            self.undescribed.append(target)

    def name(self, target: Item | str) -> str:
        if isinstance(target, str):
            return target
        if target not in self.names:
            candidates = itertools.chain([f"?{target.name}"], (f"?{target.name}#{number}" for number in itertools.count(2)))
            self.names[target] = next(name for name in candidates if name not in self.names.values())
            self.undescribed.append(target)
        return self.names[target]

    def signatures(self, crate: Crate, self_type: str | None = None) -> Signatures:
        return Signatures(lambda number: self.name(self.workspace.resolve(crate, number)), self_type)

    def add_item(self, item: Item) -> None:
        name, text = self.names[item], self.signatures(item.crate)
        self.facts[name, namespace(item)] = declaration(item, text)
        if item.kind == "struct":
            self.add_fields(name, item)
        elif item.kind == "enum":
            self.add_variants(name, item)
        elif item.kind == "trait":
            self.add_trait_members(name, item)
        if item.kind in ("struct", "enum"):
            self.add_inherent_members(name, item)

    def admit_member(self, key: Key, *member_and_owners: Item) -> bool:
        """Returns whether the member is released. A new member is an addition, unless its type has no path."""
        if self.is_new(key) and not key[0].startswith("?"):
            is_hidden = any(item.has_attribute("doc(hidden)") for item in member_and_owners)
            (self.hidden_additions if is_hidden else self.additions).add(key[0])
        return not self.is_new(key)

    def add_fields(self, name: str, item: Item) -> None:
        match item.inner["kind"]:
            case "unit" | "plain":
                fields, has_private, form = [], False, "unit%s"
            case {"tuple": numbers}:
                fields, has_private, form = item.children(numbers), None in numbers, "(%s)"
            case {"plain": body} | {"struct": body}:
                fields, has_private, form = item.children(body["fields"]), body["has_stripped_fields"], "{%s}"
            case other:
                raise UnreadableApi(f"unknown fields: {other}")
        fields.sort(key=lambda field: field.name)
        if not has_private and not item.has_attribute("non_exhaustive"):
            self.facts[name, "literal"] = form % ", ".join(field.name for field in fields)
        for field in fields:
            key = f"{name}.{field.name}", "field"
            if self.admit_member(key, field, item):
                self.facts[key] = self.signatures(item.crate).type(field.inner)

    def add_variants(self, name: str, item: Item) -> None:
        variants = item.children(item.inner["variants"])
        if not item.has_attribute("non_exhaustive"):
            self.facts[name, "variants"] = ", ".join(variant.name for variant in variants)
        for variant in variants:
            key = f"{name}::{variant.name}", "variant"
            if not self.is_new(key):
                discriminant = variant.inner["discriminant"]
                self.facts[key] = discriminant["value"] if discriminant else "-"
                self.add_fields(key[0], variant)

    def add_trait_members(self, name: str, item: Item) -> None:
        members = sorted(item.children(item.inner["items"]), key=lambda member: member.name)
        defaults = {"function": "has_body", "assoc_const": "value", "assoc_type": "type"}
        self.facts[name, "requires"] = ", ".join(member.name for member in members if not member.inner[defaults[member.kind]]) or "-"
        if item.inner["is_dyn_compatible"]:
            self.facts[name, "dyn"] = "-"
        for member in members:
            key = f"{name}::{member.name}", namespace(member)
            if self.admit_member(key, member, item):
                self.facts[key] = declaration(member, self.signatures(item.crate))

    def add_inherent_members(self, name: str, item: Item) -> None:
        blocks = [block for block in item.children(item.inner["impls"]) if block.inner["trait"] is None]
        members = [(member, block) for block in blocks for member in block.children(block.inner["items"])]
        text = self.signatures(item.crate)
        declarations = collections.defaultdict(list)
        for member, block in sorted(members, key=lambda pair: pair[0].name):
            key = f"{name}::{member.name}", namespace(member)
            if self.admit_member(key, member, block, item):
                owner = text.type(block.inner["for"])
                scope = "" if owner == name else f" in impl{text.generic(block.inner['generics'], ' ' + owner)}"
                declarations[key].append(declaration(member, self.signatures(item.crate, owner)) + scope)
        self.facts |= {key: "; ".join(sorted(texts)) for key, texts in declarations.items()}

    def add_trait_impls(self) -> None:
        """Searches all crates, because `impl From<A> for B` may be in the crate of A."""
        found = []
        for crate in list(self.workspace.loaded.values()):
            for block in crate.root.children([int(number) for number in crate.index]):
                if block.kind == "impl" and block not in self.described_impls and self.is_usable(block):
                    text = self.signatures(crate)
                    found.append((text.type(block.inner["for"]), text.path(block.inner["trait"]), block))
        for owner, trait, block in sorted(found, key=lambda entry: entry[:2]):
            self.described_impls.add(block)
            if trait not in UNSTABLE_TRAITS:
                self.add_trait_impl(owner, trait, block)

    def is_usable(self, block: Item) -> bool:
        """Whether this is a trait implementation that names only items which a program can reach."""
        inner = block.inner
        if inner["trait"] is None or inner["is_negative"]:
            return False
        targets = [self.workspace.resolve(block.crate, number) for number in references([inner["for"], inner["trait"]])]
        own = [target for target in targets if isinstance(target, Item)]
        return bool(own) and all(target in self.names for target in own)

    def add_trait_impl(self, owner: str, trait: str, block: Item) -> None:
        generics = block.inner["generics"]
        types = [member for member in block.children(block.inner["items"]) if member.kind == "assoc_type"]
        is_generic = "<" in trait or any("lifetime" not in parameter["kind"] for parameter in generics["params"])
        if not (types or is_generic or predicates(generics)):
            known = self.facts.get((owner, "traits"), "").split()
            self.facts[owner, "traits"] = " ".join(sorted([*known, trait]))
        elif not self.is_new(key := (owner, f"impl {trait}")):
            text = self.signatures(block.crate)
            members = [f"{member.name} = {text.type(member.inner['type'])}" for member in sorted(types, key=lambda member: member.name)]
            self.facts[key] = "; ".join([f"impl{text.generic(generics)}", *members])


def declaration(item: Item, text: Signatures) -> str:
    inner = item.inner
    match item.kind:
        case "struct" | "enum":
            return item.kind + text.generic(inner["generics"])
        case "function":
            return text.function(inner)
        case "constant" | "assoc_const":
            return f"const: {text.type(inner['type'])}"
        case "static":
            return f"static{' mut' * inner['is_mutable']}: {text.type(inner['type'])}"
        case "type_alias":
            return "type" + text.generic(inner["generics"], f" = {text.type(inner['type'])}")
        case "trait" | "assoc_type":
            keyword = "type" if item.kind == "assoc_type" else "unsafe trait" if inner["is_unsafe"] else "trait"
            return keyword + text.generic(inner["generics"], f": {text.bounds(inner['bounds'])}" if inner["bounds"] else "")
        case "macro" | "variant":
            return item.kind
    raise UnreadableApi(f"{item.name} is of the unknown kind {item.kind}")
