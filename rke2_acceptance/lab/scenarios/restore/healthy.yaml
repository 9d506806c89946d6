name: snapshot, outage and restore on a healthy cluster
expect: {P4: ATTESTED}
