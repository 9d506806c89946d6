# Prints what a reset of etcd changes on a server, whoever runs it.
list_reset_signs() {
    ls "$DATA_DIR/server/db" 2>/dev/null | grep -xE "reset-flag|etcd-old-[0-9]+"
    grep -s . "$DATA_DIR/server/db/etcd/name" | sed "s/^/member /"
}
# Prints etcd's members as JSON. The peer port lists them even without a quorum or an API server.
list_members() {
    TLS=$DATA_DIR/server/tls/etcd
    MEMBERS=
    for ADDRESS in $ETCD_ADDRESSES; do
        [ "$MEMBERS" ] || MEMBERS=$(curl -sfg --http1.1 --noproxy "*" -m 3 --cacert "$TLS/peer-ca.crt" \
            --cert "$TLS/peer-server-client.crt" --key "$TLS/peer-server-client.key" \
            "https://$ADDRESS:2380/members")
    done
    printf "%s\n" "$MEMBERS"
}
