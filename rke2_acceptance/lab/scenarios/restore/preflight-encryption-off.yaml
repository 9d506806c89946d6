name: secrets are not encrypted according to cp02
expect: {P4: ATTESTED, F6-3: FAIL}
faults:
  - encryption: {node: rke-cp02, enabled: false}
