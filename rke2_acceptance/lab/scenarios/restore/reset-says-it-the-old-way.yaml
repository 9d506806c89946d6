name: the reset's success message is logged at level=info and without the prefix
expect: {P4: ATTESTED}
faults:
  - cluster-reset: old-wording
