name: values that secretbox has encrypted
phase: g
faults:
  - at-rest: {form: secretbox}
