# The last server dies before its turn. No other server has to restart, so the roll can go on.
cluster: vip
setup: [maintenance before reboot, pass server-1 server-2]
with: {faults: [node-dead: server-3]}
then: ["maintenance next agent-1 --skip='server-3: its power supply failed'", maintenance node agent-1, maintenance after]
says: ["server-3 skipped"]
