name: rke-cp02 rejoins, rke-cp03 forms a separate cluster; both clusters look healthy
expect: {P4: ATTESTED, F6-3: FAIL}
faults:
  - peer-rejoins: {node: rke-cp03, how: own-cluster}
  - limit: {name: peer_rejoin, value: 1.5}
