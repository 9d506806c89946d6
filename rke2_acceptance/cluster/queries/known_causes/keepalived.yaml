# Known causes: the journal of a keepalived that runs, but does not hold the VIP.
# __init__.py describes the format.

default_logs: [message]

keepalived-check-times-out:
  match: ['vrrp_script\S+ timed.out', 'track script \S+ is (being timed out|already running)']
  meaning: keepalived's check script takes longer than it may, and the server gives up the VIP whenever that happens `fall` times in a row
  repair: Time the script on the server that has logged this. If the API is slow, look at the server's load and at etcd's disk. If the script normally needs that long, raise `timeout` in the `vrrp_script` block, up to its `interval`. Change it where keepalived.conf is managed, and keep the check.
  effects: [harmless]
  source: acassen/keepalived:keepalived/vrrp/vrrp_scheduler.c
keepalived-check-disabled:
  match: ['unsafe permissions found for script', 'disabling track script']
  meaning: keepalived refuses to run its check script, so the VIP does not follow the health of the API
  repair: Check that the script exists and is executable, and that only root can write to it and to its directories. Correct that where the script is managed.
  effects: [harmless]
  source: acassen/keepalived:lib/notify.c
keepalived-check-fails:
  match: ['vrrp_script\S+ failed']
  meaning: keepalived's check script fails, so its server gives up the VIP
  repair: Run the script as keepalived's `script_user` on the server that has logged this. If it is right that the API is not ready, repair the API. Otherwise correct the script where it is managed, and keep the check.
  effects: [harmless]
  source: acassen/keepalived:keepalived/vrrp/vrrp_scheduler.c
