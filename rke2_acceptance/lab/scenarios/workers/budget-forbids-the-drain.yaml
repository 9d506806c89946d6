# Reported on GitHub as rancher/rancher#26010: a drain times out, and its caller goes on to reboot.
name: a PodDisruptionBudget forbids every eviction of one Deployment; the drain would retry forever
phase: w
expect: {W-1: FAIL, W-2: BLOCKED}
faults:
  - emptydir-pod: {node: rke-platform01, name: web}
  - pdb-forbids: {label: app=web, namespace: default, name: web-stays}
  - limit: {name: drain, value: 1.5}
