name: nothing is set up on the workstation
phase: "0"
expect: {"0.1": UNKNOWN, "0.2": FAIL, "0.4": FAIL, "0.5": FAIL, "0.7": UNKNOWN, "0.9": FAIL}
files:
  - {path: docs, delete: true}
  - {path: infrastructure, delete: true}
