# shellcheck shell=bash
# Keeps the compiled dependencies of debug builds in the user's cache, so that a new checkout compiles only Corelog. Needs user_cache.sh.
#
# Checkouts cannot simply share a target directory. Cargo judges our own crates by their files' times, and would take one checkout's build
# for another's. It identifies a dependency by version, features and flags, and compiles whatever the copy lacks.

# Each takes about 2 GB. The least recently used one is removed.
readonly DEPENDENCY_ENTRIES_MAX=3

# KIND is `tests`, or `all` after a run that has also linted and built the shipped programs.
dependencies_entry() { # KIND
    entry_path "dependencies-$1" Cargo.lock Cargo.toml <(rustc -vV && { cat /etc/os-release || true; })
}

restore_dependencies() {
    local kind entry
    [ ! -e target/debug ] || return 0
    for kind in all tests; do
        entry=$(dependencies_entry $kind)
        use_entry "$entry" || continue
        mkdir -p target
        rm -rf target/restoring
        if cp -a --reflink=auto "$entry/debug" target/restoring; then
            mv target/restoring target/debug
            return
        fi
    done
}

copy_dependencies() { # ENTRY
    mkdir -p "$1/debug/build"
    # build/ has one folder for each package. The lock keeps cargo from writing meanwhile.
    flock target/debug/.cargo-build-lock find target/debug/build -mindepth 1 -maxdepth 1 ! -name 'corelog*' \
        -exec cp -a --reflink=auto -t "$1/debug/build" {} +
}

# A cache that cannot be written fails no test.
save_dependencies() { # KIND
    local entry
    use_entry "$(dependencies_entry all)" && return
    entry=$(dependencies_entry "$1")
    if ! fill_entry "$entry" copy_dependencies; then
        echo "warning: the dependencies could not be saved in $entry" >&2
        rm -rf "$entry" || true
        return 0
    fi
    stat -c '%Y %n' "${entry%/*}"/dependencies-*/.complete | sort -rn | tail -n +$((DEPENDENCY_ENTRIES_MAX + 1)) | while read -r _ entry; do
        remove_entry "${entry%/*}"
    done
}
