"""Produces rustdoc's JSON for the crates of a workspace, and follows references from one crate into another.

rustdoc runs directly on the files of an ordinary build. `cargo doc` would check every dependency again, and the variable
RUSTC_BOOTSTRAP, which the JSON output needs, would make cargo rebuild some of them.
"""

import collections
import dataclasses
import json
import os
import pathlib
import subprocess
import tempfile
import warnings
from collections.abc import Callable
from typing import Any

Json = Any

# The formats on which the tests have run.
KNOWN_FORMATS = (61,)


class UnreadableApi(Exception):
    """rustdoc's output has something that the check cannot interpret."""


class Crate:
    def __init__(self, document: Json) -> None:
        # Most entries apply a blanket implementation, such as `Into`, to one type. They follow from the other entries.
        self.index: Json = {key: item for key, item in document["index"].items() if not item["inner"].get("impl", {}).get("blanket_impl")}
        self.paths: Json = document["paths"]
        self.root = Item(self, document["root"])
        self.definitions = {
            (tuple(entry["path"]), entry["kind"]): Item(self, int(number)) for number, entry in self.paths.items() if number in self.index
        }


@dataclasses.dataclass(frozen=True)
class Item:
    crate: Crate
    number: int

    @property
    def json(self) -> Json:
        return self.crate.index[str(self.number)]

    @property
    def name(self) -> str:
        return str(self.json["name"])

    @property
    def kind(self) -> str:
        return str(next(iter(self.json["inner"])))

    @property
    def inner(self) -> Json:
        return self.json["inner"][self.kind]

    def has_attribute(self, text: str) -> bool:
        return any(text in str(attribute) for attribute in self.json["attrs"])

    def children(self, numbers: list[int | None]) -> list[Item]:
        """Skips blanket implementations, and the private fields of a tuple, which are None."""
        return [Item(self.crate, number) for number in numbers if number is not None and str(number) in self.crate.index]


class Workspace:
    """Loads a crate when a reference first leads into it, so the check needs no list of crates."""

    def __init__(self, members: set[str], load: Callable[[str], Crate]) -> None:
        self.members = members
        self.load = load
        self.loaded: dict[str, Crate] = {}

    def crate(self, name: str) -> Crate:
        if name not in self.loaded:
            self.loaded[name] = self.load(name)
        return self.loaded[name]

    def resolve(self, origin: Crate, number: int) -> Item | str:
        """Returns an item of the workspace, or the name of any other item."""
        if origin.index.get(str(number), {}).get("crate_id") == 0:
            return Item(origin, number)
        entry = origin.paths[str(number)]
        path = entry["path"]
        # Private modules change between versions, and items move between std, alloc and core.
        if path[0] in ("std", "alloc", "core"):
            return f"std::{path[1]}::{path[-1]}"
        if path[0] not in self.members:
            return f"{path[0]}::{path[-1]}"
        item = self.crate(path[0]).definitions.get((tuple(path), entry["kind"]))
        if item is None:
            raise UnreadableApi(f"rustdoc does not describe {'::'.join(path)}")
        return item


class Build:
    """Runs cargo, and remembers the files that it produced or found fresh."""

    def __init__(self, checkout: pathlib.Path, cargo_arguments: list[str]) -> None:
        self.checkout = checkout
        host = self.run(["rustc", "--print", "host-tuple"]).strip()
        metadata = json.loads(self.run(["cargo", "metadata", "--format-version=1", "--all-features", f"--filter-platform={host}"]))
        self.dependencies = {node["id"]: node["deps"] for node in metadata["resolve"]["nodes"]}
        self.members = {
            target["name"]: (package, target)
            for package in metadata["packages"]
            for target in package["targets"]
            if package["source"] is None and "lib" in target["kind"]
        }
        self.libraries: dict[str, list[pathlib.Path]] = collections.defaultdict(list)
        self.variables: dict[str, dict[str, str]] = collections.defaultdict(dict)
        for line in self.run(["cargo", *cargo_arguments, "--quiet", "--message-format=json-render-diagnostics"]).splitlines():
            message = json.loads(line)
            if message["reason"] == "build-script-executed":
                self.variables[message["package_id"]].update(message["env"], OUT_DIR=message["out_dir"])
            elif message["reason"] == "compiler-artifact" and {"lib", "rlib", "proc-macro"} & set(message["target"]["kind"]):
                # Only the .rmeta file of a workspace member has a name that is unique to this build.
                file = min(message["filenames"], key=lambda name: not name.endswith(".rmeta"))
                self.libraries[message["package_id"]].append(pathlib.Path(file))

    def run(self, command: list[str], **variables: str) -> str:
        return subprocess.run(command, cwd=self.checkout, env=os.environ | variables, stdout=subprocess.PIPE, text=True, check=True).stdout

    def has_feature(self, name: str, feature: str) -> bool:
        return feature in self.members[name][0]["features"]

    def document(self, name: str, feature: str | None = None) -> Json:
        package, target = self.members[name]
        command = ["rustdoc", target["src_path"], f"--crate-name={name}", "--crate-type=lib", f"--edition={target['edition']}"]
        command += ["-Zunstable-options", "--output-format=json", "--document-hidden-items", "--cap-lints=allow"]
        command += self.dependency_flags(package["id"])
        if feature:
            command.append(f'--cfg=feature="{feature}"')
        variables = {f"CARGO_PKG_{key.upper()}": package[key] or "" for key in ("name", "version", "description")}
        variables |= {"CARGO_MANIFEST_DIR": os.path.dirname(package["manifest_path"]), **self.variables[package["id"]]}
        with tempfile.TemporaryDirectory() as folder:
            self.run([*command, f"--out-dir={folder}"], RUSTC_BOOTSTRAP="1", **variables)
            document = json.loads(pathlib.Path(folder, f"{name}.json").read_bytes())
        if document["format_version"] not in KNOWN_FORMATS:
            warnings.warn(f"rustdoc's format {document['format_version']} is untested; see scripts/rust_api/README.md", stacklevel=1)
        return document

    def dependency_flags(self, package_id: str) -> list[str]:
        folders = {file.parent for files in self.libraries.values() for file in files}
        flags = [f"-Ldependency={folder}" for folder in sorted(folders)]
        compiled = self.libraries[package_id][0].read_bytes()
        for dependency in self.dependencies[package_id]:
            files = self.libraries[dependency["pkg"]]
            if files and any(use["kind"] is None for use in dependency["dep_kinds"]):
                # Cargo builds some libraries a second time for build scripts. The compiled crate contains the hash of the one that it uses.
                file = max(files, key=lambda file: file.stem.rpartition("-")[2].encode() in compiled)
                flags.append(f"--extern={dependency['name']}={file}")
        return flags
