name: Ceph's manager does not answer, so the image stays in the trash and its volume stays too
phase: f
expect: {F2.d: FAIL}
faults:
  - images-stay: {trash: true}
  - volume-stays
  - limit: {name: trial_removal, value: 2}
