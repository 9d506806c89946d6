name: the connection drops as soon as the reset has been started
expect: {P4: ATTESTED}
faults:
  - link-cut-after: {host: rke-cp01, command: '--cluster-reset-restore-path='}
