# shellcheck shell=bash
# The cache that all checkouts of a user share. An entry's name ends in a hash of its inputs, so a complete entry never goes stale.
# Deleting the cache, or any entry, only costs time.

readonly user_cache=${XDG_CACHE_HOME:-$HOME/.cache}/corelog
readonly UNUSED_DAYS_MAX=30

entry_path() { # NAME INPUT_FILE...
    local hash
    hash=$({ uname -m && cat "${@:2}" </dev/null; } | sha256sum)
    echo "$user_cache/$1-${hash:0:16}"
}

# Succeeds if the entry is complete, and counts that as a use.
use_entry() { # ENTRY
    [ -e "$1/.complete" ] && touch "$1/.complete"
}

# Fills an entry by running `COMMAND... ENTRY`, unless the entry is complete. Waits while another checkout fills it.
fill_entry() ( # ENTRY COMMAND...
    mkdir -p "$user_cache"
    exec 9>"$1.lock"
    flock 9
    use_entry "$1" && exit
    rm -rf "$1"
    mkdir "$1"
    "${@:2}" "$1" 9>&-
    # `set -e` has no effect if the caller tests the result. Testing the command itself would turn `set -e` off inside that command.
    status=$?
    [ $status = 0 ] && touch "$1/.complete"
)

remove_entry() { # ENTRY
    rm -f "$1/.complete" "$1.lock"
    rm -rf "$1"
}

remove_unused_entries() {
    local entry
    [ -d "$user_cache" ] || return 0
    find "$user_cache/" -mindepth 2 -maxdepth 2 -name .complete -mtime +$UNUSED_DAYS_MAX -printf '%h\n' | while read -r entry; do
        remove_entry "$entry"
    done
}
