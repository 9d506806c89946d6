name: ops01 is provisioned, and the playbook was not run yet
phase: e
expect: {E.2: FAIL, E.3: FAIL, E.4: FAIL, E.5: FAIL, E.6: UNKNOWN, E.7: FAIL}
faults:
  - cilium-not-installed
