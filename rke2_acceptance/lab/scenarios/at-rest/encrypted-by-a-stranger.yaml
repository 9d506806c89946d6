name: the value has the prefix of another encryption provider
phase: c
expect: {"0.8": UNKNOWN}
faults:
  - at-rest: {form: kms}
