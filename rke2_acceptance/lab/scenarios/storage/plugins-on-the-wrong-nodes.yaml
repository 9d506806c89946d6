name: as many node plugins as workers, two of them on one worker; volumes are retained
phase: f
expect: {F2.pods: FAIL, F2.class: FAIL}
faults:
  - pods-moved: {label: component=nodeplugin, source: rke-platform01, target: rke-platform02}
  - limit: {name: pod_ready, value: 0.5}
objects:
  - {kind: StorageClass, name: ceph-rbd, merge: {reclaimPolicy: Retain}}
