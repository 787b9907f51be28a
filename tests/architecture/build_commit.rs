//! The commit that the build scripts put into the programs.

#[path = "../../packaging/source_commit.rs"]
mod source_commit;

use std::fs;
use std::path::Path;
use std::process::Command;

use source_commit::{checked_out, head_files, is_commit, version_with};

// Only the build scripts call it.
const _: fn(&Path, &[&str]) = source_commit::emit;

fn git(folder: &Path, arguments: &str) -> String {
    let output = Command::new("git")
        .current_dir(folder)
        .env_clear()
        .envs(std::env::var_os("PATH").map(|path| ("PATH", path)))
        .args(["-c", "user.name=test", "-c", "user.email=test@example.com"])
        .args(arguments.split(' '))
        .output()
        .expect("git is installed");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

fn write_sources(folder: &Path) {
    fs::create_dir_all(folder).unwrap();
    fs::write(folder.join("Cargo.lock"), "a").unwrap();
}

#[test]
fn a_checkout_shows_its_commit_and_whether_its_sources_have_changed() {
    let folder = tempfile::tempdir().unwrap();
    let root = folder.path();
    write_sources(root);
    for command in ["init", "add .", "commit -m first", "pack-refs --all"] {
        git(root, command);
    }
    let id = git(root, "rev-parse HEAD");
    assert_eq!(checked_out(root), Some(id.clone()));
    assert!(head_files(root).contains(&root.join(".git/refs/heads")));
    fs::write(root.join("Cargo.lock"), "changed").unwrap();
    assert_eq!(checked_out(root), Some(format!("{id}-dirty")));
}

#[test]
fn unpacked_sources_show_no_commit_even_inside_another_repository() {
    let folder = tempfile::tempdir().unwrap();
    let (outer, unpacked) = (folder.path(), folder.path().join("corelog"));
    write_sources(&unpacked);
    assert_eq!(checked_out(&unpacked), None);
    for command in ["init", "add .", "commit -m vendored"] {
        git(outer, command);
    }
    assert_eq!(checked_out(&unpacked), None);
    assert!(head_files(&unpacked).is_empty());
    write_sources(outer);
    assert_eq!(checked_out(outer), None);
}

#[test]
fn the_version_stays_one_word() {
    let with = |commit| version_with("0.2.0", commit);
    assert_eq!(with(None), "0.2.0");
    assert_eq!(with(Some("0123456789ab")), "0.2.0+01234567");
    assert_eq!(with(Some("0123456-dirty")), "0.2.0+0123456-dirty");
    assert!(is_commit("0123456-dirty") && !is_commit("main") && !is_commit("0123456 x"));
}

#[test]
fn no_lower_crate_has_a_build_script() {
    for folder in fs::read_dir(super::root().join("src")).unwrap() {
        let script = folder.unwrap().path().join("build.rs");
        assert!(!script.exists(), "{}", script.display());
    }
}
