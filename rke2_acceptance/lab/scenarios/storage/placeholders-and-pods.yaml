name: placeholders at HEAD, a node plugin that crashes, and a class that does not allow volume expansion
phase: f
expect: {F2.pre: FAIL, F2.pods: FAIL, F2.class: FAIL}
faults:
  - pods-crash-loop: {label: component=nodeplugin, node: rke-platform02}
  - limit: {name: pod_ready, value: 0.5}
objects:
  - {kind: StorageClass, name: ceph-rbd, merge: {allowVolumeExpansion: null}}
files:
  - {path: infrastructure, git: unfilled}
