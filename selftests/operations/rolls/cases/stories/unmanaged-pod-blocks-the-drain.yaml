# `kubectl drain` refuses a pod without a controller, which would leave its node cordoned.
cluster: vip
then: ["maintenance before reboot agent-1 --drain --accept='before.room: one agent'"]
with:
  faults: [unmanaged-pod: {node: agent-1}]
stops: {before.budgets: FAIL}
says: [default/by-hand has no controller]
