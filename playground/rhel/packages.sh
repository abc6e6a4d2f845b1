#!/bin/bash
# Runs on a test host. Builds imitations of the PostgreSQL project's RPMs into /mnt/shared/rpms, and later releases of
# them into its folder `updates`.
# Usage: packages.sh               from the programs that Debian has installed
#        packages.sh MAJOR TAR     only one more version of PostgreSQL, from conda-forge's bin, lib and share
set -euo pipefail
rpms=/mnt/shared/rpms
work=$(mktemp -d -p /var/tmp)
trap 'rm -rf "$work"' EXIT

build() { # SPEC FOLDER BUILD_NUMBER [DEFINITION]...
    local defines=() one
    for one in "_topdir $work" "_rpmdir $2" '_rpmfilename %%{NAME}.rpm' "build_number $3" '_binary_payload w0.ufdio' \
        '__os_install_post %{nil}' 'debug_package %{nil}' '_build_id_links none' '_buildshell /bin/bash' "${@:4}"; do
        defines+=(--define "$one")
    done
    mkdir -p "$2"
    rpmbuild -bb --quiet "${defines[@]}" "$(dirname "$0")/$1.spec"
}

# Gives the programs in $work/tree the paths and the default settings of the PostgreSQL project's build.
relocate() { # MAJOR
    find "$work/tree/bin" -type f -exec grep -lZ '^.ELF' {} + | MAJOR=$1 xargs -0 perl -0777 -i -pe '
        s{/usr/(lib|share)/postgresql/$ENV{MAJOR}([^\0]*)}
         {pack "a" . length $&, "/usr/pgsql-$ENV{MAJOR}" . ($1 eq "share" ? "/share" : "") . $2}ge'
    printf '%s\n' "unix_socket_directories = '/run/postgresql, /tmp'" 'logging_collector = on' \
        "log_filename = 'postgresql-%a.log'" >>"$work/tree/share/postgresql.conf.sample"
}

mkdir "$work/tree"
if [ $# = 2 ]; then
    tar --extract --file "$2" --directory "$work/tree"
    relocate "$1"
    # This build cannot notify systemd.
    build postgresql $rpms 1 "major $1" "tree $work/tree" 'unit_type exec'
    exit
fi

major=$(ls /usr/lib/postgresql)
cp -a "/usr/lib/postgresql/$major/"{bin,lib} "$work/tree"
cp -RL "/usr/share/postgresql/$major" "$work/tree/share"
# JIT is a package of its own.
rm -rf "$work/tree/lib/"{bitcode,llvmjit*} "$work/tree/share/man"
relocate "$major"
build system $rpms 1
build pgbackrest $rpms 1 'tree /'
for place in "$rpms 1" "$rpms/updates 2"; do
    read -r folder number <<<"$place"
    build pgbouncer "$folder" "$number" 'tree /'
    build postgresql "$folder" "$number" "major $major" "tree $work/tree" 'unit_type notify'
done
