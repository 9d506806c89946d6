name: the node's Cilium agent does not become ready again
phase: w
expect: {W-2: FAIL}
faults:
  - reboot: {how: agent-down}
  - limit: {name: reboot, value: 2}
  - limit: {name: reboot_residue, value: 1}
