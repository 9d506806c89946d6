# Reported on GitHub as kontena/pharos-host-upgrades#26,
# oracle-terraform-modules/terraform-oci-oke#575, kubernetes/kubernetes#57049.
name: a pod that no controller would recreate; kubectl drain would abort and leave the node cordoned
phase: w
expect: {W-1: FAIL}
faults:
  - unmanaged-pod: {node: rke-platform01, name: bare}
