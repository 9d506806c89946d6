name: the removal of the image was cut off, only --all lists it
phase: f
expect: {F2.d: FAIL}
faults:
  - images-half-removed
  - limit: {name: trial_removal, value: 2}
