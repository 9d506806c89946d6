# Give this to: rke2-acceptance maintenance node rke-cp01
# The roll is opened with: rke2-acceptance maintenance before encryption-key
name: a restarted server cannot read Secrets after the rotation
expect: {node.encryption-key: FAIL}
faults:
  - secrets-unreadable
