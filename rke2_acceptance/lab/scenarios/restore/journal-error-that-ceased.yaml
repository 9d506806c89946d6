# Reported on GitHub as rancher/rke2#4510, rancher/rke2#3711: errors about learners are logged only
# while a member joins; or the member count is correct, but one member remains a learner.
name: cp02's server printed an error for a moment
expect: {P4: ATTESTED}
faults:
  - server-writes: {node: rke-cp02, times: 3, text: 'time="2026-11-30T13:23:44Z" level=error msg="Remotedialer proxy error"'}
