name: "the values have the k8s:enc: prefix of a provider that is neither aescbc nor secretbox"
phase: g
expect: {"0.8": UNKNOWN, F2.enc-ii: UNKNOWN, G.4: UNKNOWN}
faults:
  - at-rest: {form: kms}
