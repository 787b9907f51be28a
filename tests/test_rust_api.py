"""scripts/check-api finds planted breaks behind re-exports, and accepts compatible changes.

Each case is a module of a small workspace, which is recorded, edited and compared by the real cargo and rustdoc.
"""

import pytest
from rust_api import rustdoc, snapshot

pytestmark = pytest.mark.xdist_group("rust_api")

OPAQUE = "pub struct A(u8);"
METHOD = OPAQUE + " impl A { pub fn f(&self, x: u8) -> Option<Self> { None } }"
UNNAMED = "mod private { pub struct B { pub x: u8 } } pub fn A() -> private::B { loop {} }"
ALL = "pub enum A { X } const N: usize = 1; impl A { pub const ALL: [Self; N] = [const { Self::X }; N]; }"
SIMULATED = '#[cfg(feature = "simulation")]'

# The released module, of which `corelog` exports `A`; a text in it; its replacement; and a part of the expected message.
BREAKS = {
    "lost_path": (OPAQUE, "", "", "lost_path::A: removed"),
    "lost_method": (METHOD, "pub fn", "fn", "A::f: removed"),
    "lost_hidden_method": (METHOD.replace("pub fn", "#[doc(hidden)] pub fn"), "pub fn", "fn", "A::f: removed"),
    "method_behind_feature": (METHOD, "pub fn", f"{SIMULATED} pub fn", "A::f: removed"),
    "lost_method_of_feature": (METHOD.replace("pub fn", f"{SIMULATED} pub fn"), "pub fn", "fn", "A::f: removed"),
    "argument": (METHOD, "x: u8", "x: u16", "A::f: changed"),
    "receiver": (METHOD, "&self", "&mut self", "A::f: changed"),
    "result": (METHOD, "<Self>", "<u8>", "A::f: changed"),
    "now_async": (METHOD, "pub fn", "pub async fn", "A::f: changed"),
    "lost_const": ("pub const fn A() {}", "const ", "", "A: changed"),
    "bound": ("pub fn A<T>(_: T) where T: Clone {}", "Clone", "Clone + Send", "A: changed"),
    "constant": ("pub const A: u8 = 1;", "u8", "u16", "A: changed"),
    "alias": ("pub type A = std::io::Error;", "io", "fmt", "A: changed"),
    "lost_field": ("pub struct A { pub x: u8, y: u8 }", "pub x", "x", "A.x: removed"),
    "field_type": ("pub struct A(pub u8);", "u8", "u16", "A.0: changed"),
    "new_field": ("pub struct A { pub x: u8 }", "u8", "u8, pub y: u8", "its fields changed"),
    "new_hidden_field": ("pub struct A { pub x: u8 }", "u8", "u8, #[doc(hidden)] pub y: u8", "its fields changed"),
    "new_private_field": ("pub struct A { pub x: u8 }", "u8", "u8, y: u8", "no longer build"),
    "new_private_tuple_field": ("pub struct A(pub u8);", "u8", "u8, u8", "no longer build"),
    "non_exhaustive_struct": ("pub struct A;", "pub", "#[non_exhaustive] pub", "no longer build"),
    "non_exhaustive_enum": ("pub enum A { X }", "pub", "#[non_exhaustive] pub", "no longer match"),
    "new_variant": ("pub enum A { X }", "X", "X, Y", "its variants changed"),
    "new_hidden_variant": ("#[doc(hidden)] pub enum A { X }", "X", "X, #[doc(hidden)] Y", "its variants changed"),
    "growing_loses_variant": ("pub enum A { X, Y }", ", Y", "", "A::Y: removed"),
    "growing_order": ("pub enum A { X, Y }", "X,", "X, Z,", "A: its variants"),
    "growing_variant_field": ("pub enum A { X { x: u8 } }", "u8", "u8, #[doc(hidden)] y: u8", "A::X: its fields changed"),
    "growing_array": (ALL, "= 1", "= 2", "A::ALL: changed"),
    "lost_derive": ("#[derive(Clone, Copy)] pub struct A;", ", Copy", "", "no longer implements std::marker::Copy"),
    "lost_send": (OPAQUE, "u8", "std::rc::Rc<u8>", "no longer implements std::marker::Send"),
    "lost_generic_sync": ("pub struct A<T>(Box<T>);", "Box", "std::cell::Cell", "no longer implements std::marker::Sync"),
    "lost_conversion": (OPAQUE + " impl From<A> for i8 { fn from(_: A) -> Self { 0 } }", "i8", "i16", "i8: no longer implements"),
    "item_type": (OPAQUE + " impl Iterator for A { type Item = i8; fn next(&mut self) -> Option<i8> { None } }", "i8", "i16", "A: changed"),
    "required_method": ("pub trait A {}", "{}", "{ #[doc(hidden)] fn f(&self); }", "required members changed"),
    "lost_default": ("pub trait A { fn f(&self) {} }", " {}", ";", "required members changed"),
    "supertrait": ("pub trait A {}", "A", "A: Send", "A: changed"),
    "lost_dyn": ("pub trait A {}", "{}", "{ #[doc(hidden)] fn f<T>(&self) {} }", "trait object"),
    "only_in_signature": (UNNAMED.replace("B", "only_in_signature"), "u8", "u16", "?only_in_signature.x: changed"),
    "aliased": ("mod private { pub enum aliased { X } } pub type A = private::aliased;", "X", "X, Y", "its variants changed"),
    "reversed_bound": ("pub fn A<T>(_: T) {}", "{}", "where u8: From<T> {}", "A: changed"),
    "new_method": (METHOD, "pub fn", "pub fn g() {} pub fn", "A::g: new in the API"),
    "hidden_addition": (METHOD, "pub fn", "#[doc(hidden)] pub fn g() {} pub fn", "A::g: a new hidden member"),
    "method_of_hidden_type": ("#[doc(hidden)] pub struct A; impl A {}", "{}", "{ pub fn g() {} }", "A::g: a new hidden member"),
    "hidden_trait_method": ("pub trait A {}", "{}", "{ #[doc(hidden)] fn g(&self) {} }", "A::g: a new hidden member"),
    "whole_module": (OPAQUE, ";", "; #[doc(hidden)] pub struct B;", "whole_module::B: new in the API"),
    "stale_addition": (OPAQUE, "", "", "but not new in the API"),
}
MOVED = UNNAMED.replace("pub fn A() -> private::B { loop {} }", "#[derive(Clone)] pub struct A(pub fn(A) -> private::B);")
COMPATIBLE = {
    "moved_to_new_crate": (MOVED, MOVED, "pub use newer::A;"),
    "renamed_inside": (OPAQUE, OPAQUE, "pub struct B(u8); pub use B as A;"),
    "new_inner_item": (OPAQUE, ";", "; pub struct B; impl From<B> for A { fn from(_: B) -> A { A(0) } }"),
    "extension_trait": (OPAQUE, ";", "; pub trait B { fn g(&self) {} } impl B for A {}"),
    "listed_addition": (METHOD, "pub fn", "pub fn g() {} pub fn"),
    "other_spelling": (METHOD, "x: u8) -> Option<Self>", "y: u8) -> core::option::Option<A>"),
    "now_const": (METHOD, "pub fn", "pub const fn"),
    "unnamed_grows": ("mod private { pub enum C { X } } pub fn A(_: private::C) {}", "X", "X, Y"),
    "opaque_grows": (OPAQUE, "u8", "u8, u8"),
    "new_derive": (OPAQUE, "pub", "#[derive(Clone)] pub"),
    "growing_gains_variant": (ALL, "{ X }", "{ X, Y }"),
    "non_exhaustive_grows": ("#[non_exhaustive] pub enum A { X }", "X", "X, Y"),
}
CASES = BREAKS | COMPATIBLE


def write_crate(folder, name, source, manifest=""):
    folder.mkdir(exist_ok=True)
    (folder / "lib.rs").write_text(f"#![allow(warnings)]\n{source}")
    (folder / "Cargo.toml").write_text(f'[package]\nname = "{name}"\nedition = "2024"\n[lib]\npath = "lib.rs"\n{manifest}')


def document(folder, is_changed):
    modules = {name: case[0].replace(*case[1:3]) if is_changed else case[0] for name, case in CASES.items()}
    exports = {name: f"#[doc(hidden)] pub mod {name} {{ pub use inner::{name}::A; }}" for name in CASES}
    exports["whole_module"] = "pub use inner::whole_module;"
    manifest = "[features]\nsimulation = []\n"
    if is_changed:
        exports["lost_path"] = "pub mod lost_path {}"
        write_crate(folder / "newer", "newer", MOVED)
        manifest += '[dependencies]\nnewer.path = "../newer"'
    write_crate(folder / "inner", "inner", "\n".join(f"pub mod {name} {{ {text} }}" for name, text in modules.items()), manifest)
    manifest = '[workspace]\n[features]\nsimulation = ["inner/simulation"]\n[dependencies]\ninner.path = "inner"'
    write_crate(folder, "corelog", "\n".join(exports.values()), manifest)
    cargo = ["check", f"--target-dir={folder / 'target'}"]
    return snapshot.workspaces(rustdoc.Build(folder, cargo), rustdoc.Build(folder, [*cargo, "--features=simulation"]))


@pytest.fixture(scope="module")
def problems(tmp_path_factory):
    folder = tmp_path_factory.mktemp("snapshot")
    released = document(tmp_path_factory.mktemp("released"), is_changed=False)
    snapshot.record(folder, "test", *released)
    (folder / snapshot.GROWING_ENUMS).write_text("".join(f"{name}::A\n" for name in CASES if name.startswith("growing")))
    (folder / snapshot.ADDITIONS).write_text("")
    assert snapshot.compare(folder, *released) == []
    (folder / snapshot.ADDITIONS).write_text("listed_addition::A::g\nstale_addition::B\n")
    return snapshot.compare(folder, *document(tmp_path_factory.mktemp("changed"), is_changed=True))


def test_every_planted_break_is_found(problems):
    assert [name for name, case in BREAKS.items() if not any(is_about(name, problem) and case[3] in problem for problem in problems)] == []


def test_no_compatible_change_is_reported(problems):
    assert [problem for problem in problems if not any(is_about(name, problem) for name in BREAKS)] == []


def is_about(name, problem):
    return problem.startswith((f"{name}::", f"?{name}.", f"?{name}:")) or f"<{name}::" in problem
