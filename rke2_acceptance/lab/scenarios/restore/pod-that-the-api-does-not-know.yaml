# Reported on GitHub as kubernetes/kubernetes#131115, kubernetes/kubernetes#56212.
name: a node runs a pod that was created after the snapshot
expect: {P4: ATTESTED, F6-3: FAIL}
faults:
  - stray-pod: rke-cp02
  - limit: {name: peer_rejoin, value: 1.5}
