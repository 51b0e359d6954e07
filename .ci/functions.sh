# What the checks share. They source it at the root of the checkout, with `set -euo pipefail`.

step() { printf '\n== %s %s\n' "$(date +%T)" "$*"; }

fail() {
    echo "$*" >&2
    exit 1
}

# Builds within this checkout, whatever the environment or Cargo's configuration say. Cargo compares only the times of files, so in a
# shared directory it can take another checkout's output for this one's.
own_target_directory() {
    export CARGO_TARGET_DIR=$PWD/target
    mkdir -p "$CARGO_TARGET_DIR"
    # Intermediate files have a setting of their own. Overriding it always would make builds in subdirectories wait for each other.
    local metadata
    metadata=$(cargo metadata --no-deps --format-version 1)
    if [[ $metadata != *"\"build_directory\":\"$CARGO_TARGET_DIR\""* ]]; then
        export CARGO_BUILD_BUILD_DIR=$CARGO_TARGET_DIR
    fi
}

lint_workspace() {
    cargo clippy --workspace --all-targets --features esker/tracing,esker-server/s3 --quiet -- -D warnings
}

# These crates are workspaces of their own.
lint_other_crates() {
    local options=(--quiet --locked --target-dir "$CARGO_TARGET_DIR/lint/clippy") folder
    for folder in fuzz src/server/proto/generate tests/clients/rust; do
        # Nothing is linked, so any path will do. Without one, libFuzzer would be compiled.
        CUSTOM_LIBFUZZER_PATH=$PWD/libfuzzer.a CARGO_INCREMENTAL=0 \
            cargo clippy "${options[@]}" --manifest-path "$folder/Cargo.toml" --all-features -- -D warnings
    done
}

# from_debian COMMAND PACKAGE...: installs the packages if the command, or a file of that path, is missing.
from_debian() {
    if ! command -v "$1" >/dev/null && [ ! -e "$1" ]; then
        apt-get update -qq
        apt-get install -y -qq --no-install-recommends "${@:2}"
    fi
}

# Installs what the tests of the server call: Redis and OpenSSL as peers, and tools that cut networks and fail system calls. Also
# the package with which a test decrypts files.
install_test_tools() {
    from_debian redis-server redis-server
    from_debian iptables iptables
    from_debian ip iproute2
    from_debian strace strace
    from_debian openssl openssl
    from_debian /usr/lib/python3/dist-packages/cryptography python3-cryptography
}

# some_tests COMMAND...: runs tests, and fails if none has run. Cargo itself succeeds when a filter matches nothing.
some_tests() {
    "$@" | awk '
        { print; fflush() }
        /^test result: / { tests += $4 + $6 }
        END { if (tests == 0) { print "no test has run"; exit 1 } }'
}

# Prints the released versions, oldest first.
releases() { cut -d' ' -f1 .ci/releases; }

# unpack_release VERSION FOLDER: replaces the folder by the sources of a release.
unpack_release() {
    local commit
    commit=$(awk -v version="$1" '$1 == version { print $2 }' .ci/releases)
    git cat-file -e "$commit^{commit}" 2>/dev/null || fail "the commit $commit of $1 is missing: fetch the whole history"
    rm -rf "$2"
    mkdir -p "$2"
    # With the old times of these files, Cargo would take the build of another release for theirs.
    git archive "$commit" | tar --extract --touch --directory "$2"
}
