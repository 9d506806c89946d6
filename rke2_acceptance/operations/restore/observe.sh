# Prints the state of one node during a restore as `KEY VALUE` lines. It only reads.
# The suite puts the node's paths above this text.
export LC_ALL=C
label() { sed "s/^/$1 /"; }
SERVER_DIR=$DATA_DIR/server
ID=$(cat "$STATE_DIR/current" 2>/dev/null)

# The order matters. If the marker of a reset is seen and the lock is free after that, then its unit
# either is listed or has ended, and in that case its status has been written.
if [ "$ID" ]; then
    echo "attempt $ID"
    (cd "$STATE_DIR/$ID" && stat -c "marker %Y %n" *) 2>/dev/null
    flock -w 1 "$STATE_DIR/lock" true || echo "busy yes"
fi
RESETS=$(systemctl list-units --plain --no-legend "rke2-reset-*") || exit
echo "$RESETS" | grep -vE " (failed|exited) " | grep . | cut -d " " -f 1 | label running-reset
for NAME in record version-before saved uploaded reset reset-status started restarted round \
    shared.json; do
    [ ! -e "$STATE_DIR/$ID/$NAME" ] || label "$NAME" <"$STATE_DIR/$ID/$NAME"
done

UNIT_STATE=$(systemctl show --value -p ActiveState "$UNIT") || exit
echo "unit $UNIT_STATE"
systemctl show --value -p DropInPaths "$UNIT" | label drop-ins
ls "$UNIT_DIR/$UNIT.d" 2>/dev/null | label drop-in-file
echo "machine $(cat /etc/machine-id) $(uname -n)"
echo "now $(date +%s)"
cut -d . -f 1 /proc/uptime 2>/dev/null | label uptime
"$PREFIX/bin/rke2" --version | head -n 1 | cut -d " " -f 3 | label version
grep -E "$VOLUME_PATTERN" "$MOUNTS_FILE" | cut -d " " -f 2 | head -n 20 | label volume

if [ "$UNIT" = rke2-server.service ]; then
    LISTENERS=$(ss -Hltn "$SERVER_PORTS") || exit
    [ -z "$LISTENERS" ] || echo "listens yes"
    for NAME in db/etcd db/etcd/member/wal db/etcd/tombstone db/reset-flag \
        "db/etcd-before-$ID/member/wal" "restore-$ID/snapshot"; do
        [ ! -e "$SERVER_DIR/$NAME" ] || echo "path $NAME"
    done
    for NAME in "$SERVER_DIR"/db/etcd-* "$SERVER_DIR"/db.*/etcd "$SERVER_DIR"/restore-*/db.*/etcd; do
        [ ! -e "$NAME/member" ] || echo "preserved $NAME"
    done
    list_reset_signs | label reset-sign
    for NAME in $(ls "$STATE_DIR" 2>/dev/null); do
        if [ -e "$STATE_DIR/$NAME/record" ]; then
            echo "history $NAME $(cat "$STATE_DIR/$NAME/record")" $(ls "$STATE_DIR/$NAME") \
                $(grep -so '"is_over":true' "$STATE_DIR/$NAME/shared.json" | cut -d '"' -f 2)
        fi
    done
    ls "$SEAL_DIR" 2>/dev/null | label drill
    stat -c "seal-time %Y" "$SEAL_DIR" 2>/dev/null
    stat -c "database-time %Y" "$SERVER_DIR/db/etcd/name" 2>/dev/null
    printf "members %s\n" "$(list_members)"
else
    ls "$DATA_DIR/agent" 2>/dev/null | grep "kubelet[.]crt$" | label kubelet-certificate
fi
echo "end yes"
