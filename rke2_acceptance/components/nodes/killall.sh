# Functions that run RKE2's killall script only if it leaves RKE2's data alone.
#
# Up to v1.30.3 that script unmounts every mount whose path begins like the data directory, and
# deletes its files even if the unmounting fails. An upgrade of the binary keeps the old script, so
# its text decides, not the version.
#
# They need PREFIX, DATA_DIR, SNAPSHOT_DIR and MOUNTS_FILE. KILLALL_SECONDS is the time limit.
# Paths are written as in the mount table, where a space is \040.

print_lines() { printf "%s\n" "$@"; }
join_lines() { print_lines "$1" | tr "\n" " " | sed -e 's/ $//' -e 's/ /, /g'; }
list_mount_points() { cut -d " " -f 2 "$MOUNTS_FILE"; }
is_mounted() { list_mount_points | grep -qxF -e "$1"; }

# Prints the beginnings of the paths that the script unmounts. A script that unmounts or deletes in
# a way that no release of RKE2 does, or that cannot be read, may remove any mount.
list_killall_prefixes() (
    CODE=$(sed -E -e 's/^[[:space:]]+//' -e '/^#/d' "$PREFIX/bin/rke2-killall.sh" 2>/dev/null |
        tr -d "\"'{}")
    CALL='do_unmount(_and_remove)? (/[-/._a-zA-Z0-9]*|[$]RKE2_DATA_DIR)'
    UNKNOWN=$(print_lines "$CODE" |
        grep -E 'un?mount|\brm .*(-[a-z]*[rR] |-[rR]|[$]RKE2_DATA_DIR)|RKE2_DATA_DIR=' |
        grep -vxE -e "$CALL" -e 'do_unmount(_and_remove)?[(][)] ' \
            -e '((umount|rm -rf --one-file-system) (-- )?[$]MOUNTS( && )?)+' \
            -e 'rm -rf( /var/lib/cni/| /var/log/pods/| /var/log/containers)+' \
            -e 'RKE2_DATA_DIR=[$]RKE2_DATA_DIR:-[-/._a-zA-Z0-9]+')
    PREFIXES=$(print_lines "$CODE" | grep -xE "$CALL" | cut -d " " -f 2)
    if [ "$UNKNOWN" ] || [ -z "$PREFIXES" ]; then PREFIXES=/; fi
    for START in $PREFIXES; do
        if [ "$START" = '$RKE2_DATA_DIR' ]; then START=$DATA_DIR; fi
        print_lines "$START" | cut -d " " -f 1
    done
)

# Prints the mounts, apart from the root, that hold RKE2's directories or lie inside them. A mount
# that only begins like the data directory, such as rke2-backup, counts too.
list_data_mounts() (
    DB=$DATA_DIR/server/db
    set -- "$DATA_DIR" "$DATA_DIR/agent" "$DATA_DIR/server" "$DB" "$DB/etcd" "$DB/etcd/member/wal" \
        "$DB/snapshots" "${SNAPSHOT_DIR:-/nonexistent}"
    # Status 1 means that a directory does not exist. The readlink of Ubuntu 26.04 would stop at
    # the first such argument, so each gets a call of its own.
    RESOLVED=$(timeout -k 1 10 sh -c \
        'for DIRECTORY in "$@"; do readlink -f "$DIRECTORY" || [ $? = 1 ] || exit 2; done' \
        sh "$@" 2>/dev/null) || exit 1
    ALL_MOUNTS=$(list_mount_points) || exit 1
    # A space before each path lets a fixed string match only at its beginning.
    DIRECTORIES=$(print_lines "$@" "$RESOLVED" | grep "^/." |
        sed -e 's/ /\\040/g' -e 's|/$||' -e 's|^.*$| &/|' | sort -u)
    CANDIDATES=$(print_lines "$ALL_MOUNTS" | grep "^/." |
        grep -vE '/pods/[^/]+/volume|/containerd/(tmpmounts|io[.]containerd[^/]+)/' |
        sed 's|^.*$| &/|')
    {
        print_lines "$DIRECTORIES" "$DATA_DIR" /var/lib/rancher/rke2 | while read -r DIRECTORY; do
            print_lines "$CANDIDATES" | grep -F " $DIRECTORY"
        done
        print_lines "$CANDIDATES" | grep . | while read -r MOUNT; do
            if print_lines "$DIRECTORIES" | grep -qF " $MOUNT"; then print_lines " $MOUNT"; fi
        done
    } | sed -e 's/^ //' -e 's|/$||' | sort -u
)

select_removable_mounts() {
    [ -z "$1" ] || list_killall_prefixes | while read -r START; do
        print_lines "$1" | grep "^$START"
    done | sort -u
}
# Prints the mounts with RKE2's data that the script could remove. It fails if that is unknown.
list_endangered_mounts() (
    DATA_MOUNTS=$(list_data_mounts) && select_removable_mounts "$DATA_MOUNTS"
)

# The script traces its commands, and umount works through its arguments in order. A mount can hang
# after it has left the mount table.
find_hung_mount() (
    TARGETS=$(grep "^+ " "$1" | tail -n 1 | grep "^+ umount " | tr " " "\n" | grep "^/")
    REMAINING=$(print_lines "$TARGETS" | while read -r MOUNT; do
        if is_mounted "$MOUNT"; then print_lines "$MOUNT"; fi
    done)
    if [ "$REMAINING" ]; then
        print_lines "$REMAINING" | head -n 1
    else
        print_lines "$TARGETS" | tail -n 1
    fi
)

has_etcd_files() { ls "$DATA_DIR/server/db/etcd/member/$1" 2>/dev/null | grep -q .; }
list_etcd_parts() {
    if [ -d "$DATA_DIR/server/db/etcd/member/wal" ]; then echo member; fi
    if has_etcd_files wal; then echo wal; fi
    if has_etcd_files snap; then echo snap; fi
}
fail_killall() {
    print_lines "rke2-killall.sh $*"
    exit 1
}

# The argument is the file for the script's output. On a problem, this prints one clause and fails.
run_killall() (
    LIMIT=${KILLALL_SECONDS:-120}
    [ -x "$PREFIX/bin/rke2-killall.sh" ] || fail_killall "is not an executable file in $PREFIX/bin"
    MOUNTS_BEFORE=$(list_data_mounts) && ENDANGERED=$(select_removable_mounts "$MOUNTS_BEFORE") ||
        fail_killall "may not be safe: the mounts of $DATA_DIR or of the snapshots cannot be read"
    [ -z "$ENDANGERED" ] ||
        fail_killall "could unmount and delete RKE2's data in $(join_lines "$ENDANGERED")"
    PARTS_BEFORE=$(list_etcd_parts)

    timeout -k 5 "$LIMIT" env "RKE2_DATA_DIR=$DATA_DIR" "$PREFIX/bin/rke2-killall.sh" \
        </dev/null >"$1" 2>&1
    STATUS=$?

    LOST=$(print_lines "$MOUNTS_BEFORE" | grep . | while read -r MOUNT; do
        is_mounted "$MOUNT" || print_lines "$MOUNT"
    done)
    [ -z "$LOST" ] ||
        fail_killall "unmounted $(join_lines "$LOST"), which must be mounted before RKE2 starts"
    for PART in $PARTS_BEFORE; do
        list_etcd_parts | grep -qx "$PART" ||
            fail_killall "removed the database in $DATA_DIR/server/db/etcd, so RKE2 must not start"
    done
    if [ "$STATUS" = 124 ] || [ "$STATUS" = 137 ]; then
        HUNG=$(find_hung_mount "$1")
        [ -z "$HUNG" ] || fail_killall "timed out after $LIMIT s while unmounting $HUNG (see $1)"
        fail_killall "timed out after $LIMIT s (see $1)"
    fi
    [ "$STATUS" = 0 ] || fail_killall "exited with status $STATUS (see $1)"
)
