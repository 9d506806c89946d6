# Each answer of the API takes two seconds; nothing is wrong. The limit is a real cluster's.
name: the API is slow
phase: d2
faults:
  - limit: {name: kubectl, value: 20}
  - api-slow: 2.0
