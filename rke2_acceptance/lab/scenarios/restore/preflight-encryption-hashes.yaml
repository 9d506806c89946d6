name: cp03's encryption hash differs
expect: {P4: ATTESTED, F6-3: FAIL}
faults:
  - encryption: {node: rke-cp03, hash_matches: false}
