name: the image is gone, its volume stays on the cluster
phase: f
expect: {F2.d: UNKNOWN}
faults:
  - volume-stays
  - limit: {name: trial_removal, value: 2}
