# common.sh - helpers for deploy/up and deploy/down that locate a cluster's files and processes.
# shellcheck shell=bash

program=${0##*/}

say() { printf '%s\n' "$*"; }
die() {
    printf '%s: %s\n' "$program" "$*" >&2
    exit 1
}

# Sets $dir to the absolute path of $1 (which need not exist yet).
set_dir() {
    case "$1" in
    '') die '--dir needs a directory' ;;
    *$'\n'*) die '--dir must be one line' ;;
    esac
    # The path must be canonical, because running nodes are identified by it.
    dir=$(realpath -m -- "$1")
    [ "$dir" != / ] || die '--dir must not be the root directory'
}

# Allows one deploy/up or deploy/down at a time in $dir. The lock is released when this process exits.
lock_dir() {
    exec 9>"$dir/.lock"
    flock -n 9 || die "another deploy/up or deploy/down is running in $dir"
}

# Prints the recorded value of $1 in $dir/cluster.conf, nothing when there is none.
recorded() {
    [ -r "$dir/cluster.conf" ] || return 0
    sed -n "s/^$1 = //p" "$dir/cluster.conf" | head -n 1
}

# Sets $pid to the process ID of node number $1, or returns false. Process IDs are reused, so the process must also be a
# kvnode that was started with this node's file.
find_pid() {
    local conf=$dir/node$1/kvnode.conf words
    pid=''
    [ -r "$dir/node$1/kvnode.pid" ] || return 1
    read -r pid <"$dir/node$1/kvnode.pid" || true
    case "$pid" in '' | *[!0-9]*) return 1 ;; esac
    [ -r "/proc/$pid/cmdline" ] || return 1
    mapfile -d '' -t words <"/proc/$pid/cmdline" 2>/dev/null || return 1
    # An exiting process has an empty command line. That of the tarball has the loader's arguments first.
    [ "${#words[@]}" -gt 2 ] && [ "$(cat "/proc/$pid/comm" 2>/dev/null)" = kvnode ] || return 1
    local IFS=$'\n'
    [[ "${words[*]}$IFS" = *"$IFS--config$IFS$conf$IFS"* ]]
}
