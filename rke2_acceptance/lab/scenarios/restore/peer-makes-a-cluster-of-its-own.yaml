name: rke-cp02 forms a separate cluster; both look healthy
expect: {P4: ATTESTED, F6-3: FAIL}
faults:
  - peer-rejoins: own-cluster
  - limit: {name: peer_rejoin, value: 1.5}
