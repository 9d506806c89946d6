# The tutorial uses this scenario. It names no node, so it works with any --lab-inventory.
name: a server's certificates expire in 20 days
expect: {H1: FAIL}
phase: g
faults:
  - certificates-end: {days: 20}
