name: cp01's config.yaml has a server, so a reset would refuse
expect: {P4: ATTESTED, F6-3: FAIL}
faults:
  - config-line: {node: rke-cp01, key: server, text: "server: https://10.72.0.20:9345"}
