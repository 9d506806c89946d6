# keepalived_script, the default user, cannot read the API server's key.
name: one check script connects without a certificate, another runs as the wrong user
expect: {B.7: FAIL}
phase: c
faults:
  - check-script-content: {node: rke-cp01, content: anonymous}
  - keepalived-no-script-user: rke-cp02
