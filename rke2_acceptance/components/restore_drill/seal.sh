# seal.sh VERB RUN [ARGUMENT...], as root: one step of a restore drill on one control plane.
#
# A mark is a file, and a step is a rename under this node's lock. The first control plane decides:
# its reset begins only while the run is open there, and any start of its server closes the run.
# The printed commands `free`, `lift` and `end` name their node last. The suite sets NODE above.
# Exit status: 75 refused, 76 a reset began, 77 the lock is held.
export LC_ALL=C
HERE=/var/lib/rancher/rke2-acceptance/seal
OPEN=/run/rke2-acceptance
DATA=/var/lib/rancher/rke2/server
UNIT=rke2-server.service
GUARD=/etc/systemd/system/$UNIT.d/90-rke2-acceptance.conf
# launch RUN FILE ARGUMENT... starts the reset's unit with the functions of reset.sh, which the suite
# puts above this text. It needs no lock, because that unit begins with the step `commit`.
if [ "$1" = launch ]; then
    shift 2
    mkdir -p $OPEN && save_unit_environment "$1" && start_reset_unit "$@" && exit 0
    rm -f "$1"
    exit 1
fi
# -o: a child that stays must not keep the lock.
[ "$SEAL_LOCKED" ] || exec env SEAL_LOCKED=1 flock -o -w 60 -E 77 $HERE/lock sh "$0" "$@"
VERB=$1
RUN=$2
shift 2
ASIDE=$DATA/db.sealed-$RUN

refuse() { echo "$1" >&2; exit 75; }
require_node() {
    [ -z "$1" ] || [ "$1" = "$NODE" ] ||
        refuse "this command is for $1, but this node is $NODE: nothing was changed"
}
still_open() { [ -e "$OPEN/open-$RUN" ] || refuse "run $RUN is over on this node"; }
# A rename needs no room on the disk.
mark() { mv -T "$HERE/$1-$RUN" "$HERE/$2-$RUN" && sync $HERE; }
began() { [ -e "$HERE/reset-$RUN" ] || [ -e "$HERE/restored-$RUN" ]; }
sealed() { [ -e "$HERE/sealed-$RUN" ] || [ -e "$ASIDE" ]; }
down() {
    systemctl show -p ActiveState $UNIT | grep -qE '=(inactive|failed)$' &&
        [ "$(systemctl show -p Job $UNIT)" = Job= ] &&
        PORTS=$(ss -Hltn 'sport = :2379 or sport = :2380') && [ -z "$PORTS" ]
}
# After five starts in ten seconds systemd refuses the next one.
start() { systemctl reset-failed $UNIT; systemctl --no-block start $UNIT; }
as_before() {
    rm -f "$OPEN/open-$RUN" || exit
    if [ -e "$ASIDE" ]; then
        systemctl stop $UNIT || exit
        [ ! -e $DATA/db ] || mv -T $DATA/db "$DATA/db.stray-$RUN" || exit
        mv -T "$ASIDE" $DATA/db && sync $DATA || exit
    fi
    [ ! -e "$HERE/sealed-$RUN" ] || mark sealed spare || exit
    start
}

# ExecStartPre beside the asserts: systemd 257 restarts a crashed server in spite of them.
step_open() {
    mkdir -p $OPEN /etc/systemd/system/$UNIT.d || exit
    echo "[Unit]
AssertPathExistsGlob=!$HERE/sealed-*
AssertPathExistsGlob=!$HERE/reset-*
[Service]
ExecStartPre=/bin/sh -c 'rm -f $OPEN/open-*; ! ls $HERE | grep -qE \"^(sealed|reset)-\"'" >$GUARD.new &&
        chmod 644 $GUARD.new && sync $GUARD.new && mv -T $GUARD.new $GUARD &&
        sync /etc/systemd/system/$UNIT.d /etc/systemd/system && systemctl daemon-reload || exit
    systemctl show -p DropInPaths $UNIT | grep -qF $GUARD || refuse "systemd does not read $GUARD"
    touch "$HERE/spare-$RUN" "$OPEN/open-$RUN" && sync $HERE "$0"
}
# SECONDS COMMAND...
step_do() { still_open; timeout -k 5 "$@"; }
step_seal() {
    still_open
    mark spare sealed || exit
    down || refuse "the server is not down"
    mv -T $DATA/db "$ASIDE" && sync $DATA
}
step_commit() {
    still_open
    mark spare reset || exit
    down || { mark reset spare && as_before; refuse "the server is not down"; }
}
# With `sent`: a reset was sent here, and only the unused mark shows that it never began.
step_free() {
    [ "$1" = sent ] || require_node "$1"
    if began || { [ "$1" = sent ] && [ ! -e "$HERE/spare-$RUN" ]; }; then
        echo "the reset of run $RUN began: nothing is started" >&2
        exit 76
    fi
    as_before
}
step_lift() {
    require_node "$1"
    if [ -e "$HERE/reset-$RUN" ]; then
        mark reset restored && start
    elif [ "$1" ] && [ ! -e "$HERE/sealed-$RUN" ]; then
        ! ls $HERE | grep -qE '^(sealed|reset)-' ||
            refuse "$NODE is sealed by another run than $RUN: nothing was changed"
        echo "$NODE has no seal of run $RUN left to lift: nothing was changed"
    else
        mv -T "$ASIDE" "$DATA/db.before-$RUN" && sync $DATA && mark sealed spare && start
    fi
}
# ADDRESS of the first control plane. The timer runs it, and again as long as it fails.
step_late() {
    ! began || exit 0
    if sealed; then
        TLS=$DATA/tls/etcd
        NAME=$(cat "$ASIDE/etcd/name" || cat $DATA/db/etcd/name) && [ "$NAME" ] || exit
        MEMBERS=$(curl -sSf --http1.1 --noproxy "$1" -m 9 --cacert $TLS/peer-ca.crt --cert $TLS/peer-server-client.crt --key $TLS/peer-server-client.key "https://$1:2380/members") || exit
        echo "$MEMBERS" | grep -qF '"name":' || exit
        echo "$MEMBERS" | grep -qF "\"name\":\"$NAME\"" || { echo "$1 was reset: stays stopped"; exit 0; }
    fi
    as_before && sleep 1 && systemctl show -p ActiveState $UNIT | grep -q =activ
}
step_end() {
    require_node "$1"
    [ ! -e "$HERE/sealed-$RUN" ] && [ ! -e "$HERE/reset-$RUN" ] || refuse "this node is still sealed"
    rm -f "$OPEN/open-$RUN"
    systemctl stop "rke2-undo-$RUN-F6-3.*"
    systemctl reset-failed "rke2-undo-$RUN-F6-3.*"
    [ ! -e "$ASIDE" ] || mv -T "$ASIDE" "$DATA/db.before-$RUN" || exit
    rm -f "$HERE/spare-$RUN" "$HERE/restored-$RUN" || exit
    ls $HERE $OPEN 2>/dev/null | grep -qE '^(open|sealed|reset)-' || { rm -f $GUARD && systemctl daemon-reload; }
}

"step_$VERB" "$@"
