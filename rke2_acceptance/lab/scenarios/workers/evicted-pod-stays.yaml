# Reported on GitHub as skyhook-io/radar#1785.
name: every eviction is answered 201, and one pod never finishes
phase: w
expect: {W-1: FAIL}
faults:
  - emptydir-pod: {node: rke-platform01, name: web}
  - eviction-accepted-but-pod-stays: {label: app=web, namespace: default}
  - limit: {name: drain, value: 1.5}
