name: pods with an emptyDir are evicted and recreated; a machine with such a pod reboots
phase: w
expect: {}
faults:
  - emptydir-pod: {node: rke-platform01, name: web}
  - emptydir-pod: {node: rke-platform02, name: db}
