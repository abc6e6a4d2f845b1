#!/bin/sh
# The archive_command and the restore_command of the torture test.
# Usage: archive.sh put|get NAME PATH
#
# The test disturbs the archive with files beside it: `failing`, and `slow-put` and `slow-get` with a number of seconds.
set -u
verb=$1 name=$2 path=$3
folder=/mnt/archive
file=$folder/wal/$name

finish() { # STATUS TEXT
    echo "$(date -u +%T.%3N) $(hostname) $verb $name: $2" >>"$folder/log"
    [ "$1" = 0 ] || echo "archive.sh $verb $name: $2" >&2
    exit "$1"
}

if delay=$(cat "$folder/slow-$verb" 2>/dev/null); then sleep "${delay:-0}"; fi
[ ! -e "$folder/failing" ] || finish 1 'the archive is out of order'

if [ "$verb" = get ]; then
    # Standbys ask for missing files all the time, so this is not logged.
    [ -e "$file" ] || exit 1
    cp --sparse=never "$file" "$path" || finish 1 'the copy failed'
    finish 0 restored
fi

draft=$(mktemp "$folder/drafts/XXXXXXXX") || finish 1 'the archive cannot be written'
trap 'rm -f "$draft"' EXIT
cp --sparse=always "$path" "$draft" || finish 1 'the copy failed'
# A link appears all at once, and never replaces a file.
if ln "$draft" "$file" 2>/dev/null; then finish 0 stored; fi
# After a crash, PostgreSQL may send a file again. Its manual asks for success if the contents are the same.
if cmp -s "$draft" "$file"; then finish 0 'was stored already'; fi
finish 1 'REFUSED, because the archive has this file with other contents'
