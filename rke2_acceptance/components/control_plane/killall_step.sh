# The step of a drill that ends a server's containers. It follows the functions of killall.sh.
# The arguments are RKE2's data directory and the path of its killall script.
DATA_DIR=$1
PREFIX=$(echo "$2" | sed 's|/bin/[^/]*$||')
WAL=$DATA_DIR/server/db/etcd/member/wal
BLOCK=$DROP_IN_DIR/92-rke2-needs-database.conf
HAD_DATABASE=$(if has_etcd_files wal; then echo yes; fi)

REASON=$(run_killall "$0.log") && exit 0

# The undo and its timer start the server, which without a database may found an empty cluster.
if [ "$HAD_DATABASE" ] && ! has_etcd_files wal; then
    mkdir -p "$DROP_IN_DIR" && print_lines "[Unit]" "AssertPathExistsGlob=$WAL/*" >"$BLOCK" &&
        systemctl daemon-reload &&
        REASON="$REASON. Do not reboot: $BLOCK blocks a start until the database is back"
fi
print_lines "$REASON" >"$0.error"
print_lines "$REASON" >&2
exit 1
