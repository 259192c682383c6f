# shellcheck shell=bash
# collect.sh - finds the libraries and licenses that ship with the programs, for deploy/rootfs and the tarball.
#
# They come from this machine's Debian packages, or from those in $sysroot (deploy/sysroot). No program is executed, so
# it may be of another architecture.

sysroot=${sysroot:-}
triplet=${triplet:-$(uname -m)-linux-gnu}
# No ELF header names these: kvctl loads libcurl for S3, and glibc loads libgcc for stack traces.
loaded_at_run_time=(libcurl.so.4 libgcc_s.so.1)
linked_statically=(liblua5.1-0-dev libraft-dev libstemmer-dev lua-bitop-dev)

query() { dpkg-query --admindir="$sysroot/var/lib/dpkg" "$@"; }

# loader_of PROGRAM: the path of its dynamic loader.
loader_of() { LC_ALL=C readelf --program-headers "$1" | sed -nE 's/.*program interpreter: (.*)\]$/\1/p'; }

# needed_by FILE...: the sonames of their direct dependencies.
needed_by() { LC_ALL=C readelf --dynamic "$@" | sed -nE 's/.*\(NEEDED\).*\[(.*)\]$/\1/p'; }

find_library() {
    local folder
    # A separately installed GCC may have redirected this link. Only Debian's own programs load the library.
    if [ "$1" = libstdc++.so.6 ] && [ -z "$sysroot" ]; then
        query --listfiles "libstdc++6:$(dpkg --print-architecture)" | grep -E '/libstdc\+\+\.so\.6\.[0-9.]+$' && return
    fi

    for folder in "$sysroot"{/usr,}/lib/"$triplet"; do
        if [ -e "$folder/$1" ]; then realpath "$folder/$1" && return; fi
    done
    echo "${0##*/}: $1 is not in $sysroot/usr/lib/$triplet: run deploy/deps" >&2
    return 1
}

# The files that were taken from packages.
collected=()

# collect_libraries DIR PROGRAM...: copies all that the programs load, including the loader, under their sonames.
collect_libraries() {
    local folder=$1 names at path
    mapfile -t names < <(needed_by "${@:2}")
    wait $!
    names+=("${loaded_at_run_time[@]}")
    local -A seen=()
    for ((at = 0; at < ${#names[@]}; at++)); do
        [ -z "${seen[${names[at]}]:-}" ] || continue
        seen[${names[at]}]=1
        path=$(find_library "${names[at]}")
        install -D -m 0755 "$path" "$folder/${names[at]}"
        collected+=("${path#"$sysroot"}")
        mapfile -t -O ${#names[@]} names < <(needed_by "$path")
    done
}

# Prints the packages of the collected files and of the static libraries. A file without one has no known license.
collected_packages() {
    local owners path
    # Debian 12 lists some files of /usr/lib and /usr/bin under /lib and /bin.
    owners=$(query --search "${collected[@]}" "${collected[@]#/usr}" 2>/dev/null | grep -E '^[^ ]+: /') || true
    for path in "${collected[@]}"; do
        [[ $owners$'\n' != *"${path#/usr}"$'\n'* ]] || continue
        echo "${0##*/}: $path belongs to no package, so its license is unknown" >&2
        return 1
    done
    printf '%s\n' "$owners" "${linked_statically[@]}" | sed 's/: .*//' | sort -u
}

# collect_licenses DIR PACKAGE...: fills DIR/doc/PACKAGE/copyright, and DIR/common-licenses, to which those refer.
collect_licenses() {
    local package
    for package in "${@:2}"; do
        install -D -m 0644 "$sysroot/usr/share/doc/${package%:*}/copyright" "$1/doc/${package%:*}/copyright"
    done
    cp -r /usr/share/common-licenses "$1/"
}
