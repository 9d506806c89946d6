name: another worker is unreachable, so its clock and its agent cannot be checked
phase: w
expect: {W-1: UNKNOWN}
faults:
  - ssh-silent: {host: rke-platform03}
  - limit: {name: connect, value: 0.5}
