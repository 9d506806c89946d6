name: the image waits in the trash
phase: f
expect: {F2.d: FAIL}
faults:
  - images-stay: {trash: true}
  - limit: {name: trial_removal, value: 2}
