# Partial loss: rc 0 and 33.3333% packet loss.
name: one of three pings is lost
expect: {B.4: FAIL}
phase: b
faults:
  - ping-loses: 1
