# shellcheck shell=bash
# Runs the steps of scripts/test, and records their results for the summary and for --resume.

readonly SLOWEST_COUNT=8

hash_of_files() { # PATHSPEC...
    { git ls-files -z --cached --others --exclude-standard -- "$@" | xargs -0 sha256sum || true; } 2>/dev/null | sha256sum
}

# Forgets the previous run with these options, unless this one resumes it with the same files.
begin_steps() { # RESUME OPTIONS
    local inputs
    inputs=$(hash_of_files .)
    export progress=target/test-progress/${2//[^[:alnum:]]/-}
    export step_results=$progress/steps.tsv python_results=$progress/python.tsv rust_failures=$progress/rust-failures.txt
    mkdir -p "$progress"
    : >"$rust_failures"
    # Without git, the list of files is empty and would show no change.
    if [ -n "$1" ] && git ls-files >/dev/null 2>&1 && [ "$(cat "$progress/inputs" 2>/dev/null)" = "$inputs" ]; then
        echo "resuming: what has passed does not run again"
        # A power loss can leave an incomplete line or zeros. awk ends every line.
        tr '\0' '\n' <"$step_results" | awk '/^(passed|finished)\t/' >"$progress/kept"
        mv "$progress/kept" "$step_results"
        return
    fi
    [ -z "$1" ] || echo "starting over: no earlier run had these options and files"
    : >"$step_results"
    : >"$python_results"
    echo "$inputs" >"$progress/inputs"
}

record_step() { # OUTCOME STARTED NAME
    echo "   $1, took $((SECONDS - $2)) s"
    printf '%s\t%s\t%s\n' "$1" $((SECONDS - $2)) "$3" >>"$step_results"
}

# A step that later ones need. Its failure ends the run.
step() { # NAME COMMAND...
    local started=$SECONDS
    echo "== $1"
    "${@:2}"
    record_step finished "$started" "$1"
}

# A step that tests something. After its failure, the other steps still run.
check() { # NAME COMMAND...
    local started=$SECONDS status=0
    if cut -f 1,3 "$step_results" | grep -qxF passed$'\t'"$1"; then
        return
    fi
    echo "== $1"
    "${@:2}" || status=$?
    case $status in
    0) record_step passed "$started" "$1" ;;
    130) exit 130 ;;
    *) record_step failed "$started" "$1" ;;
    esac
}

# Runs Rust tests. For the summary, notes each failed test with the start of its first panic, and each program that failed or crashed.
noting_rust_failures() { # COMMAND...
    local log=$progress/rust-$BASHPID.log status=0
    "$@" 2>&1 | tee "$log" || status=$?
    [ $status = 0 ] || awk -v lines_max=8 -v columns_max=400 '
        /^---- .* stdout ----$/ { sub(/^---- /, ""); sub(/ stdout ----$/, ""); print "FAILED: " $0; left = has_message = 0; next }
        /^error: (doc)?test failed|^ *process didn.t exit successfully/ { print; left = has_message = 0; next }
        /^(stack backtrace:|note: run with|failures:)/ { left = 0 }
        /panicked at |^Error: |^note: test did not panic/ && !has_message { left = lines_max; has_message = 1 }
        NF && left-- > 0 { print "    " substr($0, 1, columns_max) }
    ' "$log" >>"$rust_failures"
    rm "$log"
    return $status
}

print_slowest() { # RESULTS
    sort -t $'\t' -k 2 -rn "$1" | awk -F '\t' -v count=$SLOWEST_COUNT 'NR <= count { printf "%6d s  %s\n", $2, $3 }'
}

# Prints the summary. Fails if a check has failed.
end_steps() {
    local failures
    echo "== the slowest steps"
    print_slowest "$step_results"
    if [ -s "$python_results" ]; then
        echo "== the slowest Python tests"
        print_slowest "$python_results"
    fi
    failures=$(awk -F '\t' '$1 == "failed" { print "FAILED: " $3 }' "$step_results" "$python_results")
    if [ -n "$failures" ]; then
        echo "$failures"
        cat "$rust_failures"
        echo "tests failed after $SECONDS s"
        return 1
    fi
    echo "all tests passed in $SECONDS s"
}
