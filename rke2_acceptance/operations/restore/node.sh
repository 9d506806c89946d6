# The steps of one restore on one node. Run it as root: sh NODE.sh STEP [ARGUMENT...]
#
# The suite puts its settings and some shared functions above this text. A printed command may
# be run late, twice or not at all, so every step checks its own preconditions under one lock, and
# leaves a marker file when it is done. No step deletes data of the cluster.
#
# Exit status: 0 done, 75 refused, 77 another step is still running, anything else failed.
export LC_ALL=C
umask 077
HERE=$STATE_DIR/$ID
SCRIPT=$HERE/$NODE.sh
KEPT=$DATA_DIR/server/restore-$ID
DATABASE=$DATA_DIR/server/db/etcd
OLD_DATABASE=$DATA_DIR/server/db/etcd-before-$ID
GUARD=$UNIT_DIR/$UNIT.d/91-rke2-restore.conf
SERVER_DROP_IN=$CONFIG_FILE.d/zzz-restore-server.yaml
TOKEN_DROP_IN=$CONFIG_FILE.d/zzz-restore-token.yaml

refuse() {
    echo "$NODE: refused, because $1. Run: rke2-acceptance restore next" >&2
    exit 75
}
has() { [ -e "$HERE/$1" ]; }
# The file gets all of the standard input or stays as it was, even if the power fails.
write_file() { cat >"$1.new" && sync "$1.new" && mv -T "$1.new" "$1" && sync "$1"; }
# A marker without a value is empty, so that it also fits on a full disk.
mark() { echo "$2" | sed "/^\$/d" | write_file "$HERE/$1" && sync "$HERE" || exit; }
mark_started() {
    mark blocked "$(date +%s)"
    mv -T "$HERE/blocked" "$HERE/started" && sync "$HERE"
}
digest_of() { sha256sum "$1" | cut -d " " -f 1; }
current_attempt() { cat "$STATE_DIR/current" 2>/dev/null; }
installed_version() { "$PREFIX/bin/rke2" --version | head -n 1 | cut -d " " -f 3; }
unit_property() { systemctl show --value -p "$1" "$UNIT"; }
# RKE2 decides by this directory whether a server is a member already.
has_database() { [ -d "$DATABASE/member/wal" ]; }
has_no_listener() { LISTENERS=$(ss -Hltn "$SERVER_PORTS") && [ -z "$LISTENERS" ]; }
is_down() {
    unit_property ActiveState | grep -qxE "inactive|failed" &&
        { [ "$ROLE" = agent ] || has_no_listener; }
}
is_port_open() { timeout 3 bash -c "</dev/tcp/$1" 2>/dev/null; }
run_kubectl() { "$DATA_DIR/bin/kubectl" --kubeconfig "$KUBECONFIG_FILE" "$@"; }
# After five starts in ten seconds, systemd refuses the next one.
start_unit() {
    systemctl reset-failed "$UNIT" 2>/dev/null
    systemctl --no-block start "$UNIT"
}
keep_file() {
    mkdir -p "$KEPT" && mv -T --backup=numbered "$DATA_DIR/server/$1" "$KEPT/$(echo "$1" | tr / _)"
}
remove_guard() { rm -f "$SERVER_DROP_IN" "$GUARD" && systemctl daemon-reload; }

require_first_time() { ! has "$1" || refuse "this step has been done already"; }
require_current() {
    [ "$(current_attempt)" = "$ID" ] || refuse "restore $ID is not the current one on this node"
}
require_open() {
    require_current
    ! has closed || refuse "restore $ID is over on this node"
}
require_guarded() {
    require_open
    ! has cancelled || refuse "restore $ID was abandoned"
    has blocked || refuse "this node has been started again"
    unit_property DropInPaths | grep -qF "$GUARD" || refuse "the start guard is missing"
}
require_before_reset() {
    require_guarded
    ! has reset || refuse "the reset has begun"
}
# An agent that has no guard keeps running until its restart.
require_not_started() {
    if has enrolled; then
        require_open
        require_first_time started
    else
        require_before_reset
    fi
}
require_no_manual_reset() {
    for SIGN in $(list_reset_signs | grep -v "^member "); do
        grep -qxF "$SIGN" "$HERE/reset-signs" || refuse "etcd was reset by hand, which left $SIGN"
    done
}
require_stopped() { has stopped && is_down || refuse "RKE2 is not stopped"; }
require_started() {
    require_current
    has started || refuse "this node has not been started"
}
require_no_running_reset() {
    RESETS=$(systemctl list-units --plain --no-legend "rke2-reset-*") || exit
    ! echo "$RESETS" | grep -vE " (failed|exited) " | grep -q . || refuse "a reset is running"
}
require_version() {
    [ -z "$VERSION" ] || [ "$(installed_version)" = "$1" ] || refuse "RKE2 $1 is not installed"
}
require_startable() {
    require_version "$VERSION"
    has_database || [ "$ROLE" = agent ] || grep -qs https "$SERVER_DROP_IN" ||
        refuse "this server has no database and would found an empty cluster"
}

move_database() {
    if [ -e "$DATABASE" ]; then
        [ ! -e "$OLD_DATABASE" ] || refuse "both $DATABASE and $OLD_DATABASE exist"
        mv -T "$DATABASE" "$OLD_DATABASE" && sync "$DATA_DIR/server/db" || exit
    fi
}
# The argument is the restore whose changes to the database and the token are taken back.
put_back() {
    if [ -e "$DATABASE-before-$1" ]; then
        [ ! -e "$DATABASE" ] || refuse "both $DATABASE and $DATABASE-before-$1 exist"
        mv -T "$DATABASE-before-$1" "$DATABASE" && sync "$DATA_DIR/server/db" || exit
    fi
    if [ -e "$STATE_DIR/$1/earlier-drop-in" ]; then
        write_file "$TOKEN_DROP_IN" <"$STATE_DIR/$1/earlier-drop-in" || exit
    elif grep -qsF "$1" "$TOKEN_DROP_IN"; then
        rm -f "$TOKEN_DROP_IN" || exit
    fi
    rm -f "$CONFIG_FILE.token-$1" || exit
}
# If this restore replaces one that has only prepared the node, its way back covers both.
inherit_previous() {
    EARLIER=$STATE_DIR/$PREVIOUS_ID
    if [ -e "$EARLIER/blocked" ] && [ ! -e "$EARLIER/reset" ] && [ ! -e "$EARLIER/closed" ]; then
        if [ -e "$EARLIER/was-running" ]; then mark was-running; fi
        mark version-before "$(cat "$EARLIER/version-before")"
        if [ ! -e "$DATABASE" ] || [ ! -e "$DATABASE-before-$PREVIOUS_ID" ]; then
            put_back "$PREVIOUS_ID"
        fi
    fi
}
record_attempt() {
    [ "$(current_attempt)" = "$PREVIOUS_ID" ] || require_current
    ! has started && ! has cancelled || refuse "restore $ID is past this step"
    require_no_running_reset
    if ! has record; then
        if unit_property ActiveState | grep -q ^activ; then mark was-running; fi
        mark version-before "$(installed_version)"
        inherit_previous
        mark reset-signs "$(list_reset_signs)"
        [ "$ROLE" = agent ] || printf "%s\n" "$SHARED" | write_file "$HERE/shared.json" || exit
        mark procedure 2
        # This tells the suite that the script has the step keep-cluster, which older ones lack.
        mark can-keep-cluster
        mark round "$ROUND"
        mark record "$RECORD"
    fi
}
# The arguments are a directory and the names in it.
save_archive() {
    mkdir -p "$KEPT" || exit
    if ! tar -h -c -f "$KEPT/present.tar" -C "$@"; then
        # A partial archive may have filled the disk, and then no step could leave its marker.
        rm -f "$KEPT/present.tar"
        exit 1
    fi
    mark saved "$(digest_of "$KEPT/present.tar")"
}
# RKE2 may exit 0 without having saved anything, so this looks for the file. It also warns about
# every setting in config.yaml that this subcommand does not use, which is of no interest.
take_snapshot() {
    mkdir -p "$SNAPSHOT_DIR"
    "$PREFIX/bin/rke2" etcd-snapshot save --data-dir "$DATA_DIR" --name "$1-$ID" 2>&1 |
        grep -v "Unknown flag .* skipping" >&2
    SNAPSHOT=$(ls "$SNAPSHOT_DIR" | grep "^$1-$ID-" | grep -v "[.]part" | tail -n 1)
    [ "$SNAPSHOT" ] && [ -s "$SNAPSHOT_DIR/$SNAPSHOT" ]
}

# The assertion keeps the unit from starting. Automatic restarts ignore it, but not ExecStartPre.
step_guard() {
    record_attempt
    mark blocked
    echo "$ID" | write_file "$STATE_DIR/current" && mkdir -p -m 755 "$UNIT_DIR/$UNIT.d" || exit
    echo "[Unit]
AssertPathExistsGlob=!$HERE/blocked
[Service]
ExecStartPre=/bin/sh $SCRIPT may-start" | write_file "$GUARD" || exit
    chmod 644 "$GUARD" && sync "$UNIT_DIR/$UNIT.d" "$STATE_DIR" && systemctl daemon-reload || exit
    require_guarded
}
# An agent joins a plain restore only after the reset. It may have the guard of a replaced one.
step_enroll() {
    [ "$ROLE" = agent ] && [ -z "$VERSION" ] || refuse "this node needs the start guard"
    record_attempt
    mark enrolled
    echo "$ID" | write_file "$STATE_DIR/current" || exit
    [ ! -e "$GUARD" ] || remove_guard
}
step_may_start() {
    require_started
    require_startable
}

# Both steps print an archive. If they are repeated, they print the same one again.
step_save_snapshot() {
    if ! has saved; then
        require_before_reset
        require_first_time snapshot-failed
        if ! take_snapshot before-restore; then
            mark snapshot-failed
            refuse "RKE2 saved no snapshot, so the databases will be copied after the stop"
        fi
        save_archive "$SNAPSHOT_DIR" "$SNAPSHOT" || exit
        mark saved-snapshot
    fi
    cat "$KEPT/present.tar"
}
step_save_database() {
    if ! has saved; then
        require_before_reset
        require_stopped
        save_archive "$DATA_DIR/server/db" etcd || exit
    fi
    cat "$KEPT/present.tar"
}

step_upload() {
    require_before_reset
    [ ! -e "$KEPT/snapshot" ] || require_first_time uploaded
    # A part of the file may have filled the disk on which etcd is still running.
    trap 'rm -f "$KEPT/snapshot.part"' EXIT
    mkdir -p "$KEPT" && cat >"$KEPT/snapshot.part" ||
        refuse "the snapshot could not be written to $KEPT"
    RECEIVED=$(digest_of "$KEPT/snapshot.part")
    [ "$RECEIVED" = "$DIGEST" ] || refuse "the input is not the verified snapshot"
    sync "$KEPT/snapshot.part" && mv -T "$KEPT/snapshot.part" "$KEPT/snapshot" || exit
    mark uploaded "$RECEIVED"
}

step_set_server() {
    require_not_started
    mkdir -p "$CONFIG_FILE.d" && echo "server: \"$SERVER_URL\"" | write_file "$SERVER_DROP_IN"
}
# Only the password is stored, because the CA that a full token names may not be the restored one.
step_set_token() {
    require_not_started
    require_first_time token-set
    BYTE_ORDER_MARK=$(printf "\357\273\277")
    PASSWORD=$(tr -d "\r\n" | sed -E -e "s/^$BYTE_ORDER_MARK//" -e "s/^[[:space:]]+//" \
        -e "s/[[:space:]]+\$//" -e "s/^K10[0-9a-f]*::[^:]*://")
    printf %s "$PASSWORD" | sha256sum | grep -q "^$PASSWORD_HASH" ||
        refuse "the input is not the token that opens the snapshot, saved as UTF-8"
    mkdir -p "$CONFIG_FILE.d" || exit
    if [ -e "$TOKEN_DROP_IN" ] && ! grep -qF "$ID" "$TOKEN_DROP_IN"; then
        write_file "$HERE/earlier-drop-in" <"$TOKEN_DROP_IN" || exit
    fi
    printf "%s\n" "$PASSWORD" | write_file "$CONFIG_FILE.token-$ID" || exit
    echo "token-file: $CONFIG_FILE.token-$ID" | write_file "$TOKEN_DROP_IN" && mark token-set
}

stop_unit() {
    has stopping || mark stopping
    # The timer of an unfinished restore drill would move a database back.
    systemctl stop "rke2-undo-*-F6-3.*"
    systemctl stop "$UNIT" || exit
}
require_running() {
    require_before_reset
    if is_down; then require_first_time stopped; fi
    require_no_manual_reset
}
# A server that was wiped has no runc, so its ports alone show that nothing is left.
stop_control_plane() { { [ ! -e "$DATA_DIR/bin/runc" ] || end_control_plane; } && retry 5 is_down; }
# The argument `empty` says that the server had no database. With one, it may be a voter by now.
step_stop() {
    require_running
    [ "$1" != empty ] || ! has_database || refuse "this server has joined etcd meanwhile"
    stop_unit
    if ! stop_control_plane; then
        mark needs-killall
        refuse "the control plane's containers could not be identified and ended"
    fi
    if has_no_containers; then mark no-containers; fi
    mark stopped
}
# The argument `with-volumes` says that an operator has accepted the unmounting of volumes.
step_stop_all() {
    require_running
    [ "$VERSION" ] || has needs-killall || refuse "a plain restore leaves the other pods running"
    [ "$1" = with-volumes ] || ! grep -qE "$VOLUME_PATTERN" "$MOUNTS_FILE" ||
        refuse "a volume is mounted"
    [ -z "$(list_endangered_mounts)" ] || refuse "rke2-killall.sh could remove a mount with data"
    stop_unit
    REASON=$(run_killall "$HERE/killall.log") || refuse "$REASON"
    retry 5 is_down || refuse "something still listens on a port of the control plane"
    mark no-containers
    mark stopped
}

# Only the directory of etcd moves, so the snapshots beside it stay where RKE2 lists them.
step_set_aside() {
    require_before_reset
    require_first_time set-aside
    require_stopped
    require_no_manual_reset
    move_database
    mark set-aside
}

step_reset() {
    [ "$ROLE" = first ] || refuse "the snapshot is restored on another server"
    require_before_reset
    require_stopped
    require_no_running_reset
    require_no_manual_reset
    require_version "$VERSION"
    require_silent_peers
    if [ "$(digest_of "$KEPT/snapshot")" != "$DIGEST" ]; then
        rm -f "$HERE/uploaded"
        refuse "$KEPT/snapshot is not the verified snapshot"
    fi
    save_unit_environment "$HERE/reset.env" || exit
    # The reset overwrites the token, without which the old database cannot be used.
    if [ -e "$DATA_DIR/server/token" ]; then
        write_file "$KEPT/token" <"$DATA_DIR/server/token" || exit
    else
        # With only a `token-file` in its settings, RKE2 still requires this file, and rewrites it.
        write_file "$DATA_DIR/server/token" </dev/null || exit
    fi
    [ -e "$DATA_DIR/server/tls/server-ca.crt" ] || mark had-no-keys
    # A damaged database or a tombstone can block the reset, which still needs a directory to move.
    move_database
    # This tells the suite that the script has the step discard-reset, which older ones lack.
    mark can-discard-reset
    mark reset "$(date +%s)"
    mkdir -p "$DATABASE" || exit
    start_reset_unit "$HERE/reset.env" "--unit=rke2-reset-$ID" -- /bin/sh "$SCRIPT" run-reset
}
# This runs in the transient unit. The result is kept in files, which outlast a reboot.
step_run_reset() {
    require_guarded
    has reset || refuse "only the step reset may start this"
    mkdir "$HERE/reset-ran" || refuse "the reset has run already"
    rm -f "$HERE/reset.env"
    : >"$HERE/reset.log"
    exec_reset "$KEPT/snapshot" >>"$HERE/reset.log" 2>&1 &
    trap "kill $!; wait; exit 143" TERM
    wait $!
    STATUS=$?
    sync "$HERE/reset.log"
    mark reset-status "$STATUS"
}

# The arguments are paths below the server directory. RKE2 gets them again when it joins.
step_set_aside_files() {
    require_before_reset
    has set-aside || refuse "the database has not been set aside"
    for FILE in "$@"; do
        [ ! -e "$DATA_DIR/server/$FILE" ] || keep_file "$FILE" || exit
    done
}

# The argument `after-failure` says that the lead has chosen a normal start after a failed reset.
step_start() {
    require_guarded
    require_no_running_reset
    require_startable
    if [ "$ROLE" != first ]; then
        require_stopped
    elif [ "$1" = after-failure ]; then
        grep -qsF "\"restored snapshot\"" "$HERE/reset.log" || refuse "nothing was restored"
    else
        grep -qsx 0 "$HERE/reset-status" &&
            grep -qF "restart without --cluster-reset flag now" "$HERE/reset.log" ||
            refuse "the reset has not succeeded"
    fi
    if [ "$ROLE" = peer ]; then
        has set-aside && [ ! -e "$DATABASE" ] || refuse "the old database is still in place"
    fi
    # RKE2 writes the charts of its own version again. A HelmChartConfig has no chart, and stays.
    for FILE in $(ls "$DATA_DIR/server/manifests" 2>/dev/null | grep -x "rke2-.*[.]yaml"); do
        if [ "$VERSION" ] && grep -qs "^ *chartContent:" "$DATA_DIR/server/manifests/$FILE"; then
            keep_file "manifests/$FILE" || exit
        fi
    done
    # The seal of a frozen restore drill would block the start, or put its database back later.
    for FILE in $(ls "$DATA_DIR/server" 2>/dev/null | grep "^db[.]sealed-"); do
        keep_file "$FILE" || exit
    done
    for FILE in $(ls "$SEAL_DIR" 2>/dev/null | grep -E "^(sealed|reset|restored)-"); do
        mv -T "$SEAL_DIR/$FILE" "$HERE/drill-$FILE" || exit
    done
    mark_started && start_unit
}
# This is for a server that was off, and has joined the restored etcd without this script.
step_admit() {
    require_before_reset
    has_database && ! has stopping || refuse "this server has not joined by itself"
    mark_started
}
step_start_again() {
    require_open
    step_may_start
    unit_property ActiveState | grep -qxE "inactive|failed" || refuse "RKE2 is running"
    mark restarted "$(date +%s)"
    start_unit
}
# The argument is the `ADDRESS/PORT` at which the agent registers. Without it, it has no kubelet.
step_restart() {
    has enrolled || refuse "this node is not an agent of a plain restore"
    require_not_started
    is_port_open "$1" || refuse "the registration address $1 does not answer"
    systemctl stop "$UNIT" || exit
    mark started "$(date +%s)"
    start_unit
}
# A server that comes back with its old database begins a new round of restarts. The first argument
# of the next three functions is the number of that round.
require_round_due() {
    require_started
    [ "$(cat "$HERE/round")" -lt "$1" ] || refuse "this step has been done already"
}
step_expire_refresh() {
    require_round_due "$1"
    rm -f "$HERE/refreshed" "$HERE/no-containers" "$HERE/stale-containers" || exit
    mark_parts postponed ""
    mark round "$1"
}
# The second argument is as for `restart`.
step_restart_again() {
    [ "$ROLE" = agent ] || refuse "this node is not an agent"
    require_round_due "$1"
    is_port_open "$2" || refuse "the registration address $2 does not answer"
    systemctl stop "$UNIT" && rm -f "$HERE/restarted" || exit
    mark started "$(date +%s)"
    start_unit && step_expire_refresh "$1"
}
# The arguments are a prefix and lines that end in pods. Only their parts keep such a marker.
mark_parts() {
    PARTS=$(echo "$2" | list_parts)
    for PART in $PARTS; do has "$1-$PART" || mark "$1-$PART"; done
    for PART in $(ls "$HERE" | sed -n "s/^$1-//p"); do
        echo "$PARTS" | grep -qxF "$PART" || rm -f "$HERE/$1-$PART"
    done
}
# Revisions have gone back, so a watch from before the reset can stall without any error.
# The arguments are the parts to leave out, because they are not Ready on another node.
step_refresh() {
    require_started
    require_first_time refreshed
    [ "$(unit_property ActiveState)" = active ] || refuse "no kubelet would restart the containers"
    if ! has stale-containers; then
        CONTAINERS=$(list_containers) && [ "$CONTAINERS" ] ||
            refuse "runc lists no container of the platform"
        mark stale-containers "$(echo "$CONTAINERS" | select_platform_containers)"
    fi
    LEFT_OUT="/(rke2-)?($(echo none "$@" | tr " " "|"))-"
    POSTPONED=$(grep -E "$LEFT_OUT" "$HERE/stale-containers")
    DUE=$(grep -vE "$LEFT_OUT" "$HERE/stale-containers")
    mark_parts postponed "$POSTPONED"
    mark_parts unready "$DUE"
    end_containers 30 $(echo "$DUE" | cut -d " " -f 1) ||
        refuse "a container of the platform has survived SIGKILL"
    # Only the last try shows its errors, which are the same for as long as the API is down.
    retry 180 are_pods_ready "$DUE" 2>/dev/null || are_pods_ready "$DUE"
    mark_parts unready "$UNREADY_PODS"
    [ -z "$UNREADY_PODS" ] || refuse "these pods are not Ready after 180 s: $(echo $UNREADY_PODS)"
    [ "$POSTPONED" ] || mark refreshed
}

step_hold_plan() {
    require_open
    require_started
    run_kubectl label nodes --all --overwrite "plan.upgrade.cattle.io/$1=disabled"
}
step_readmit() {
    require_started
    require_first_time "readmitted-$1"
    run_kubectl -n kube-system delete secret "$1.node-password.rke2" && mark "readmitted-$1"
}
step_delete_node() {
    require_started
    require_first_time "deleted-$1"
    # RKE2 removes a server's etcd member together with its Node.
    LISTED=$(list_members)
    [ "$LISTED" ] || [ -z "$HAS_ETCD" ] || refuse "etcd's members cannot be listed"
    ! printf "%s\n" "$LISTED" | grep -qE "\"$1-[0-9a-f]{8}\"" || refuse "etcd lists a member for $1"
    run_kubectl delete node "$1" --wait=false && mark "deleted-$1"
}
step_new_snapshot() {
    require_started
    require_first_time new-snapshot
    take_snapshot after-restore || refuse "RKE2 saved no snapshot; see journalctl -u $UNIT"
    mark new-snapshot
}
step_finish() {
    require_open
    require_started
    has_database || [ -z "$HAS_ETCD" ] || refuse "this server has not joined etcd"
    remove_staged_files
    remove_guard && mark closed
}

# This step and the reset exclude each other. Only then may any old database be started again.
step_cancel() {
    require_open
    ! has reset && ! has started || refuse "the reset has begun, so there is no way back"
    mark cancelled
}
# A reset that has restored nothing has not replaced the cluster's keys either. The last rename
# leaves the server as a cancelled restore does, so until then this step can be repeated.
step_discard_reset() {
    require_open
    has reset || refuse "there is no reset to take back"
    require_no_running_reset
    require_stopped
    ! has started && ! grep -qsF "\"restored snapshot\"" "$HERE/reset.log" ||
        refuse "the snapshot was restored, so there is no way back"
    # A damaged file can leave a part of a database. Only an exit status shows that the log is whole.
    if has_database; then
        grep -qsx "[1-9][0-9]*" "$HERE/reset-status" && [ ! -e "$DATA_DIR/server/db/reset-flag" ] ||
            refuse "the snapshot may have been restored, so there is no way back"
    fi
    LEFTOVERS=
    for SIGN in $(list_reset_signs | grep -v "^member "); do
        if ! grep -qxF "$SIGN" "$HERE/reset-signs"; then
            [ "$SIGN" != reset-flag ] && [ ! -e "$DATA_DIR/server/db/$SIGN/member" ] ||
                refuse "etcd may have been reset, which left $SIGN"
            LEFTOVERS="$LEFTOVERS $SIGN"
        fi
    done
    mark cancelled
    DISCARDED=$DATA_DIR/server/db/failed-reset-$ID
    mkdir -p "$DISCARDED" || exit
    for NAME in etcd $LEFTOVERS; do
        [ ! -e "$DATA_DIR/server/db/$NAME" ] ||
            mv -T --backup=numbered "$DATA_DIR/server/db/$NAME" "$DISCARDED/$NAME" || exit
    done
    [ ! -e "$KEPT/token" ] || write_file "$DATA_DIR/server/token" <"$KEPT/token" || exit
    [ -s "$DATA_DIR/server/token" ] || rm -f "$DATA_DIR/server/token"
    # RKE2 first creates the keys that a wiped server lacks. With those, it could not join again.
    for NAME in tls cred token; do
        ! has had-no-keys || [ ! -e "$DATA_DIR/server/$NAME" ] || keep_file "$NAME" || exit
    done
    # The reset may have put the snapshot's token into this file. RKE2 gets it from etcd again.
    ! has token-set || [ ! -e "$DATA_DIR/server/cred/passwd" ] || keep_file cred/passwd || exit
    rm -f "$HERE/reset.env"
    sync "$DATA_DIR/server/db" && mv -T "$HERE/reset" "$HERE/discarded-reset" && sync "$HERE"
}
# The old servers have overwritten the restored data, which the control plane still has in its
# caches. The arguments are the addresses of the voters that must keep the quorum meanwhile.
step_keep_cluster() {
    require_current
    require_first_time kept-cluster
    for ADDRESS in "$@"; do
        is_port_open "$ADDRESS/2380" || refuse "etcd does not answer on $ADDRESS"
    done
    mark cancelled
    stop_unit
    stop_control_plane || refuse "the control plane's containers could not be identified and ended"
    # The old cluster knows only the old member of a server that has joined the restored one.
    if [ "$ROLE" = peer ] && [ -e "$OLD_DATABASE" ]; then
        [ ! -e "$DATABASE" ] || mv -T "$DATABASE" "$DATABASE-restored-$ID" || exit
        mv -T "$OLD_DATABASE" "$DATABASE" && sync "$DATA_DIR/server/db" || exit
    fi
    require_startable
    rm -f "$HERE/restarted" "$HERE/no-containers"
    mark_started && start_unit && mark kept-cluster
}
# The argument `joins` says that the own configuration of this server names another one.
step_undo() {
    step_cancel
    [ ! -s "$HERE/version-before" ] || require_version "$(cat "$HERE/version-before")"
    require_no_manual_reset
    put_back "$ID"
    has_database || [ -z "$HAS_ETCD" ] || [ "$1" = joins ] ||
        refuse "this server has no database and would found an empty cluster"
    remove_staged_files
    remove_placed_images
    remove_guard || exit
    ! has was-running || start_unit || exit
    mark closed
}

STEP=$1
FUNCTION=step_$(echo "$STEP" | sed s/-/_/g)
grep -q "^$FUNCTION() " "$SCRIPT" || refuse "there is no step \"$STEP\""
# systemd runs these two while the step that started them may still hold the lock.
if [ "$STEP" = may-start ] || [ "$STEP" = run-reset ]; then
    "$FUNCTION"
    exit
fi
[ "$(cat /etc/machine-id) $(uname -n)" = "$MACHINE" ] || refuse "this host is not $NODE"
# With -o, a child that keeps running does not keep the lock.
[ "$HOLDS_LOCK" ] || exec env HOLDS_LOCK=1 flock -o -w 60 -E 77 "$STATE_DIR/lock" sh "$SCRIPT" "$@"
shift
"$FUNCTION" "$@" || exit
if echo "$STEP" | grep -qxE "reset|start|start-again|restart|restart-again|keep-cluster"; then
    echo "$NODE: $STEP has begun, and the next step waits for its result" >&2
else
    echo "$NODE: $STEP done" >&2
fi
