# Prints what a reset of etcd changes on a server, whoever runs it.
list_reset_signs() {
    ls "$DATA_DIR/server/db" 2>/dev/null | grep -xE "reset-flag|etcd-old-[0-9]+"
    grep -s . "$DATA_DIR/server/db/etcd/name" | sed "s/^/member /"
}
