//! Puts the commit into the `corelog` program.

#[path = "packaging/source_commit.rs"]
mod source_commit;

fn main() {
    source_commit::emit(".".as_ref(), &["src"]);
}
