"""Writes rustdoc's types, bounds and signatures as text. Names of parameters are left out, because no caller depends on them."""

import dataclasses
from collections.abc import Callable, Iterable, Iterator

from .rustdoc import Json, UnreadableApi


def nodes(tree: Json) -> Iterator[Json]:
    if isinstance(tree, dict):
        yield tree
        tree = list(tree.values())
    if isinstance(tree, list):
        for branch in tree:
            yield from nodes(branch)


def references(tree: Json) -> list[int]:
    return [node["id"] for node in nodes(tree) if "id" in node]


def predicates(generics: Json) -> list[Json]:
    """Leaves out the bound that rkyv derives for the type of each field. It names no type parameter, or only rkyv's own, such as `__S`."""
    return [
        predicate
        for predicate in generics["where_predicates"]
        if "bound_predicate" not in predicate or any(not node["generic"].startswith("__") for node in nodes(predicate) if "generic" in node)
    ]


def angled(parts: Iterable[str]) -> str:
    text = ", ".join(parts)
    return f"<{text}>" if text else ""


@dataclasses.dataclass(frozen=True)
class Signatures:
    name_of: Callable[[int], str]
    # Inside an `impl`, the type that may also be written `Self`.
    self_type: str | None = None

    def type(self, node: Json) -> str:
        match node:
            case {"resolved_path": path}:
                text = self.path(path)
                return "Self" if text == self.self_type else text
            case {"generic": name} | {"primitive": name}:
                return str(name)
            case {"tuple": [only]}:
                return f"({self.type(only)},)"
            case {"tuple": parts}:
                return f"({', '.join(map(self.type, parts))})"
            case {"slice": element}:
                return f"[{self.type(element)}]"
            case {"array": {"type": element, "len": length}}:
                return f"[{self.type(element)}; {length}]"
            case {"borrowed_ref": {"lifetime": lifetime, "is_mutable": is_mutable, "type": target}}:
                return f"&{lifetime + ' ' if lifetime else ''}{'mut ' * is_mutable}{self.type(target)}"
            case {"raw_pointer": {"is_mutable": is_mutable, "type": target}}:
                return f"*{'mut' if is_mutable else 'const'} {self.type(target)}"
            case {"impl_trait": bounds}:
                return f"impl {self.bounds(bounds)}"
            case {"dyn_trait": {"traits": traits, "lifetime": lifetime}}:
                return "dyn " + " + ".join(sorted(map(self.trait_bound, traits)) + ([lifetime] if lifetime else []))
            case {"function_pointer": pointer}:
                return self.function(pointer | {"generics": {"params": pointer["generic_params"], "where_predicates": []}})
            case {"qualified_path": {"name": name, "args": arguments, "self_type": owner, "trait": trait}}:
                return f"<{self.type(owner)}{' as ' + self.path(trait) if trait else ''}>::{name}{self.arguments(arguments)}"
        raise UnreadableApi(f"unknown type: {node}")

    def path(self, node: Json) -> str:
        return self.name_of(node["id"]) + self.arguments(node["args"])

    def arguments(self, node: Json) -> str:
        match node:
            case None:
                return ""
            case {"angle_bracketed": {"args": arguments, "constraints": constraints}}:
                return angled(map(self.argument, arguments + constraints))
            case {"parenthesized": {"inputs": inputs, "output": output}}:
                return self.call(inputs, output)
        raise UnreadableApi(f"unknown generic arguments: {node}")

    def argument(self, node: Json) -> str:
        match node:
            case {"lifetime": text} | {"param": text} | {"const": {"expr": text}}:
                return str(text)
            case {"type": inner}:
                return self.type(inner)
            case {"name": name, "binding": {"equality": term}}:
                return f"{name} = {self.argument(term)}"
            case {"name": name, "binding": {"constraint": bounds}}:
                return f"{name}: {self.bounds(bounds)}"
        raise UnreadableApi(f"unknown generic argument: {node}")

    def bounds(self, nodes: Json) -> str:
        return " + ".join(sorted(map(self.bound, nodes)))

    def bound(self, node: Json) -> str:
        match node:
            case {"trait_bound": bound}:
                return ("?" if bound["modifier"] == "maybe" else "") + self.trait_bound(bound)
            case {"outlives": lifetime}:
                return str(lifetime)
            case {"use": captured}:
                return f"use<{', '.join(map(self.argument, captured))}>"
        raise UnreadableApi(f"unknown bound: {node}")

    def trait_bound(self, node: Json) -> str:
        return self.binder(node["generic_params"]) + self.path(node["trait"])

    def binder(self, parameters: Json) -> str:
        return f"for{angled(map(self.parameter, parameters))} " if parameters else ""

    def parameter(self, node: Json) -> str:
        match node["kind"]:
            case {"lifetime": {"outlives": outlives}}:
                bounds, default = " + ".join(outlives), None
            case {"type": parameter}:
                bounds, default = self.bounds(parameter["bounds"]), parameter["default"] and self.type(parameter["default"])
            case {"const": parameter}:
                bounds, default = f"const {self.type(parameter['type'])}", parameter["default"]
            case _:
                raise UnreadableApi(f"unknown generic parameter: {node}")
        return f"{node['name']}{': ' + bounds if bounds else ''}{' = ' + default if default else ''}"

    def predicate(self, node: Json) -> str:
        match node:
            case {"bound_predicate": {"type": subject, "bounds": bounds, "generic_params": parameters}}:
                return f"{self.binder(parameters)}{self.type(subject)}: {self.bounds(bounds)}"
            case {"lifetime_predicate": {"lifetime": lifetime, "outlives": outlives}}:
                return f"{lifetime}: {' + '.join(outlives)}"
        raise UnreadableApi(f"unknown predicate: {node}")

    def generic(self, generics: Json, between: str = "") -> str:
        """Returns `<parameters>between where predicates`."""
        # rustdoc repeats each `impl Trait` argument as a synthetic parameter.
        written = [parameter for parameter in generics["params"] if not parameter["kind"].get("type", {}).get("is_synthetic")]
        clause = ", ".join(sorted(map(self.predicate, predicates(generics))))
        return angled(map(self.parameter, written)) + between + (f" where {clause}" if clause else "")

    def call(self, inputs: Json, output: Json) -> str:
        return f"({', '.join(map(self.type, inputs))}){' -> ' + self.type(output) if output else ''}"

    def function(self, node: Json) -> str:
        header, inputs = node["header"], node["sig"]["inputs"]
        words = [word for word in ("const", "async", "unsafe") if header[f"is_{word}"]]
        if header["abi"] != "Rust":
            words.append("extern")
        call = self.call([argument for _, argument in inputs], node["sig"]["output"])
        if inputs and inputs[0][0] == "self":
            call = f"(self: {call[1:]}"
        return " ".join([*words, "fn"]) + self.generic(node["generics"], call)
