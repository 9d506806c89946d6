# keepalived has failed on both rebooted servers, so the VIP would go down with the third.
cluster: vip
setup: [maintenance before reboot, pass server-1 server-2]
then: [maintenance next server-3]
with:
  faults: [keepalived-failed: server-1, keepalived-failed: server-2]
stops: {next.vip: FAIL}
says: [no other server can take over the VIP]
