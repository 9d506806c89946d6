# Holds back the reset while another etcd runs, or may have taken writes. See sightings.py.

# A plain restore loses every write since its snapshot anyway.
is_watching_lost_servers() { grep -qsE "\"(database_indexes|sightings)\":[{]\"" "$HERE/shared.json"; }
list_answers() { ls "$HERE" | grep "^answered-"; }

# The server may be off again before the suite looks, so each answer leaves a marker. The reset is
# then refused until the suite has listed that marker in shared.json, and has counted the sighting.
require_silent_peers() {
    ANSWERING=
    for ADDRESS in $PEER_ADDRESSES; do
        if is_port_open "$ADDRESS/2380"; then
            ANSWERING="$ANSWERING $ADDRESS"
            if is_watching_lost_servers; then mark "answered-$(list_answers | grep -c .)-$ADDRESS"; fi
        fi
    done
    [ -z "$ANSWERING" ] || refuse "etcd runs on$ANSWERING"
    for ANSWER in $(list_answers); do
        grep -qsF "\"$ANSWER\"" "$HERE/shared.json" ||
            refuse "another server has run since the database was copied"
    done
    ! grep -qsF "\"may_lose_writes\":true" "$HERE/shared.json" ||
        refuse "a lost server has run since the database was copied"
}
