# The findings about certificates, etcd and the nodes' operating systems.

H1.not-yet-valid:
  policy: []
  meaning: A certificate of the node is not valid yet, so other nodes reject it.
  repair: >-
    Correct the node's clock. If the certificate was issued while the clock was wrong, rotate the
    node's certificates.
  effects: [stops, deletes]

H1.expiry:
  policy: [repaired-by-restart]
  meaning: A certificate that RKE2 issued to the node has expired or expires soon.
  limit: >-
    It warns from {certificate_warn_days} days before expiry, and fails with fewer than
    {certificate_fail_days} days left.
  repair: >-
    Restart RKE2 on the node. A restart renews a certificate that expires within 120 days, or within
    90 days on releases before v1.30.13, v1.31.9, v1.32.5 and v1.33.1. Restart one node at a time,
    and not while etcd is full.
  effects: [stops-node]

H1.probe-expiry:
  policy: []
  meaning: >-
    The certificate with which kube-controller-manager or kube-scheduler answers Rancher's probes
    has expired or expires soon. Rancher then cannot change or upgrade the cluster.
  limit: >-
    It warns from {certificate_warn_days} days before expiry, and fails with fewer than
    {certificate_fail_days} days left.
  repair: >-
    Rotate the component's certificates in Rancher. Or, on one server at a time, move its .crt and
    .key aside and stop its container. RKE2's restarts and rotations do not renew these files.
  effects: [stops, deletes]

H2.expiry:
  policy: [settles, repaired-by-restart]
  meaning: >-
    The certificate on port 9345, through which nodes join and reconnect, has expired or expires
    soon.
  limit: >-
    It warns from {certificate_warn_days} days before expiry, and fails with fewer than
    {certificate_fail_days} days left.
  repair: >-
    Restart rke2-server on one server at a time, and not while etcd is full. A restart renews a
    certificate that expires within 120 days, or within 90 days on releases before v1.30.13,
    v1.31.9, v1.32.5 and v1.33.1.
  effects: [stops-node]

H3.expiry:
  policy: []
  meaning: >-
    A certificate authority of the cluster expires soon, and everything that it signed will stop
    working with it.
  limit: It fails with fewer than {ca_fail_days} days left.
  repair: Plan a rotation with `rke2 certificate rotate-ca`. A restart renews no CA.
  effects: [stops, deletes]

H4.expiry:
  policy: [repaired-by-certificate-rotation]
  meaning: >-
    The client certificate in the admin host's kubeconfig has expired or expires soon. RKE2 never
    renews a copied kubeconfig.
  limit: >-
    It fails with fewer than {certificate_fail_days} days left. Without SSH, the suite checks the
    kubeconfig that it uses instead, and only warns.
  repair: Copy rke2.yaml from a server again, and set its `server` to the cluster's API endpoint.
  effects: [harmless]

H5.older:
  policy: []
  meaning: A snapshot other than the newest has failed, or its file is gone.
  limit: There is no threshold, and it only warns.
  repair: >-
    Look for the cause in the journal of rke2-server, and do not plan a restore from that snapshot.
  effects: [harmless]

H5.failed:
  policy: []
  meaning: The newest etcd snapshot of a server has failed.
  repair: >-
    Repair what the journal of rke2-server reports, and then take a snapshot with `rke2
    etcd-snapshot save`.
  effects: [changes-etcd]

H5.disabled:
  policy: []
  meaning: Scheduled etcd snapshots are turned off on a server.
  limit: There is no threshold, and it only warns.
  repair: >-
    Unless another tool backs up etcd, remove `etcd-disable-snapshots` from RKE2's configuration,
    and restart one server at a time.
  effects: [stops-node]
  edits: server-setting

H5.overdue:
  policy: []
  meaning: A server has no snapshot, or its newest one is older than its schedule allows.
  limit: >-
    It fails {snapshot_grace} s after a snapshot was due. A new server whose first snapshot is not
    due yet only causes a warning.
  repair: >-
    Check `etcd-snapshot-schedule-cron` and the journal of rke2-server, and take a snapshot with
    `rke2 etcd-snapshot save`.
  effects: [changes-etcd]

H5.missing:
  policy: []
  meaning: The cluster lists a server's newest snapshot, but its file is gone.
  repair: >-
    Find out what deletes files from the snapshot directory, and take a snapshot with `rke2
    etcd-snapshot save`.
  effects: [changes-etcd]

H5.corrupt:
  policy: []
  meaning: >-
    A server's newest snapshot is truncated or does not match its checksum, so it cannot be
    restored.
  repair: >-
    Check the disk for errors and free space, and take a snapshot with `rke2 etcd-snapshot save`.
  effects: [changes-etcd]

H6.upload:
  policy: []
  meaning: The newest upload of a snapshot to S3 has failed.
  diagnose: Compare the error with the `etcd-s3` settings and with the S3 server's own log.
  repair: >-
    Correct the endpoint, bucket or credentials in the `etcd-s3` settings, and take a snapshot to
    test the upload.
  effects: [changes-etcd]
  edits: server-setting

H6.no-copy:
  policy: []
  meaning: >-
    No recent etcd snapshot is known to exist outside the servers, so you may have no backup if the
    servers are lost.
  limit: >-
    It fails if the newest copy is older than {snapshot_copy_age} s. A less frequent snapshot
    schedule extends this limit. If neither S3 nor a directory for copies is configured, it only
    warns.
  repair: >-
    Set `etcd-s3` in RKE2's configuration on the servers. Or copy the snapshots regularly to an
    admin host that is not a server, and name that directory as `operations.snapshots` in the
    inventory.
  effects: [harmless]
  edits: server-setting

H6.token:
  policy: []
  meaning: >-
    Snapshots were made with different server tokens. A restore needs the token with which the
    snapshot was made.
  limit: >-
    It fails if the servers' newest snapshots have different tokens, and warns if only older
    snapshots do.
  repair: Keep each old token until its snapshots are gone, and take a new snapshot on each server.
  effects: [changes-etcd]

H6.saved-token:
  policy: []
  meaning: >-
    The token file (`controller.node_token` in the inventory) is missing, unreadable or encrypted on
    this machine. The suite cannot tell whether that token can restore the snapshots.
  limit: It only warns.
  repair: >-
    Save a private copy of a server's `/var/lib/rancher/rke2/server/token` as that file, or run
    health on a machine that has it.
  effects: [harmless]

H6.unrestorable:
  policy: []
  meaning: >-
    The saved token (`controller.node_token` in the inventory) does not match the newest snapshot.
    If the servers are lost, that snapshot cannot be restored.
  repair: >-
    Keep the old token for older snapshots. Save a server's `/var/lib/rancher/rke2/server/token` as
    the token file. After a token rotation, also take a new snapshot.
  effects: [changes-etcd]

H7.nospace:
  policy: [never-accepted]
  meaning: >-
    etcd has reached its quota and raised the NOSPACE alarm, so the cluster refuses all writes.
  repair: >-
    Compact etcd, defragment one member at a time, and then disarm the alarm. Do not restart RKE2
    first. `rke2-acceptance health etcd-quota` prints the commands for your servers.
  effects: [changes-etcd, changes-etcd-itself]

H7.quota:
  policy: []
  meaning: The database of an etcd member is close to its quota, at which all writes stop.
  limit: It fails at {etcd_quota_percent} % of the quota.
  repair: Delete the objects that have piled up, compact etcd, and defragment one member at a time.
  effects: [changes-etcd, changes-etcd-itself]

H7.growth:
  policy: []
  meaning: etcd will soon reach its quota if it keeps growing at this rate.
  limit: It warns if the quota would be reached within {forecast} s.
  repair: >-
    Find the kind of object whose number is growing, and stop the controller or job that creates it.
  effects: [stops]

H7.fragmented:
  policy: []
  meaning: Much of an etcd member's database file is unused, but still counts towards the quota.
  limit: >-
    It warns if less than {etcd_in_use_percent} % of the file is in use. A database with at most
    {etcd_defragment_bytes} bytes of data is not reported.
  repair: Defragment one member at a time. A member does not respond while it is being defragmented.
  effects: [changes-etcd, changes-etcd-itself]

H7.error:
  policy: []
  meaning: An etcd member reports an error in its own status.
  repair: >-
    Read the etcd member's log. If the member has no leader, bring back the other members or let it
    reach them on TCP 2380. If a server is gone for good, see "An etcd member is dead for good" in
    docs/troubleshooting.md.
  effects: [starts, starts-servers]

H7.alarm:
  policy: [never-accepted]
  meaning: An etcd member's status shows an alarm, so etcd refuses writes.
  repair: >-
    For NOSPACE, follow the steps that `rke2-acceptance health etcd-quota` prints. For CORRUPT, find
    the member whose data differs before you restart anything or disarm the alarm.
  effects: [changes-etcd, changes-etcd-itself]

H8.no-leader:
  policy: []
  meaning: An etcd member has no leader, so it cannot serve the API.
  repair: >-
    Unless a restore is under way, start the stopped members, and allow TCP 2380 between the
    servers. Do not remove a member or reset the cluster.
  effects: [starts-servers]

H8.diverged:
  policy: []
  meaning: >-
    etcd members have applied the same entries but have different revisions, so their data differs.
  repair: >-
    Change nothing until `etcdctl endpoint hashkv --cluster` has shown which member differs. Then
    take a snapshot on a good member, and replace the one that differs.
  effects: [deletes, changes-etcd]

H8.member:
  policy: [caused-by-restart]
  meaning: >-
    An etcd member lags behind, is left over from a removed server, or disagrees with the others
    about the cluster or its leader.
  repair: >-
    Check the member's log, disk and connection to its peers on TCP 2380. Restart no other server
    until the member has caught up. A removed member cannot catch up: `rke2-acceptance health H10`
    shows how to rejoin.
  effects: [starts]

H8.alarm:
  policy: [never-accepted]
  meaning: etcd reported an alarm while its members were being compared.
  repair: >-
    For NOSPACE, follow the steps that `rke2-acceptance health etcd-quota` prints. For CORRUPT, find
    the member whose data differs before you restart anything or disarm the alarm.
  effects: [changes-etcd, changes-etcd-itself]

H9.fsync:
  policy: []
  meaning: etcd's writes to its log are slow, which delays every change and can cause elections.
  limit: >-
    It warns if more than {etcd_slow_percent} % of the writes take over {etcd_fsync_warn} s, and
    fails if the same share takes over {etcd_fsync_fail} s.
  repair: Move other I/O off etcd's disk, or give etcd a dedicated SSD.
  effects: [harmless]

H9.commit:
  policy: []
  meaning: etcd's commits to its database are slow.
  limit: It fails if more than {etcd_slow_percent} % of the commits take over {etcd_commit_fail} s.
  repair: Find out what competes with etcd for its disk, or give etcd a faster one.
  effects: [changes-etcd]

H9.peer-latency:
  policy: []
  meaning: Round trips between etcd members are slow.
  limit: >-
    It warns if more than {etcd_slow_percent} % of the round trips take over {etcd_request_warn} s.
  repair: Check the links between the servers for loss and saturation.
  effects: [harmless]

H9.slow-requests:
  policy: []
  meaning: etcd answers or applies requests slowly.
  limit: >-
    It warns if more than {etcd_slow_percent} % of the requests take over {etcd_request_warn} s. The
    check also warns if etcd counts over {etcd_slow_applies} slow applies in 24 hours, and they
    exceed the same share of its requests.
  repair: Look for clients that list many objects, and for a saturated disk or CPU on the server.
  effects: [harmless]

H9.failed-requests:
  policy: []
  meaning: etcd answers requests with server errors.
  limit: It warns above {etcd_failed_requests_percent} % of the requests.
  repair: >-
    Look in the member's log for timeouts and leader changes, and reduce the load on the slow disk
    or link.
  effects: [harmless]

H9.elections:
  policy: [counter]
  meaning: etcd has changed its leader. Writes pause during each election.
  limit: It warns about any election, and fails above {etcd_elections} elections in 24 hours.
  repair: >-
    Unless servers were restarted, find out what competes with etcd for its disk, CPU or network.
  effects: [harmless]

H9.proposals:
  policy: []
  meaning: etcd could not commit some writes, usually during an election or without quorum.
  limit: It warns above {etcd_failed_proposals} failed writes in 24 hours.
  repair: >-
    Find the member that was slow or unreachable when the writes failed, and repair its disk or link.
  effects: [harmless]

H10.stopped:
  policy: [caused-by-restart]
  meaning: etcd is not running on a server that should have a member.
  diagnose: >-
    Read the journal of rke2-server and etcd's log. Stop no other server until this member is back.
  repair: >-
    Repair what the journal of rke2-server reports. Start the unit unless it was stopped for
    maintenance or a restore. Stop no other server until this member is back.
  effects: [starts-rke2]

H10.unresponsive:
  policy: [caused-by-restart]
  meaning: Requests to etcd on a server time out, even from the server itself.
  repair: >-
    If the process is stopped (state T), resume it with SIGCONT. If it waits for its disk (state D),
    repair the disk. Stop no other server until this member is back.
  effects: [starts]

H10.unreachable:
  policy: [caused-by-restart]
  meaning: The other etcd members cannot reach a server, and neither can the suite.
  repair: >-
    Check the machine's power, console and network. Stop no other server until this one is back. If
    it is gone for good, see "An etcd member is dead for good" in docs/troubleshooting.md.
  effects: [starts]

H10.quorum:
  policy: [never-accepted]
  meaning: Too few etcd members are running and connected to elect a leader, so the API is down.
  limit: More than half of the members must run.
  repair: >-
    Start the stopped members. Do not remove a member or reset the cluster. If a majority is lost
    for good, power off the lost servers and run `rke2-acceptance restore before`. Add --keep-data
    to keep a survivor's data. Restore a snapshot only if no server has intact data.
  effects: [starts-servers]

H10.member:
  policy: [caused-by-restart]
  meaning: >-
    The healthy, voting members of etcd do not match the servers. A member is missing, is unhealthy,
    is still a learner, or belongs to a removed server, or the servers form several clusters.
  limit: Each server that runs etcd must have exactly one member.
  repair: >-
    Bring back the member's server, or let a learner catch up. Leave every database and member as it
    is, because a server that etcd does not list may have the only copy of your data. This check
    prints the steps for a removed server or a dead member once it has measured that they are safe.
    If a member's machine is gone for good, see "An etcd member is dead for good" in
    docs/troubleshooting.md.
  effects: [starts]

H10.alarm:
  policy: [never-accepted]
  meaning: etcd reported an alarm when asked about the health of its members.
  repair: >-
    For NOSPACE, follow the steps that `rke2-acceptance health etcd-quota` prints. For CORRUPT, find
    the member whose data differs before you restart anything or disarm the alarm.
  effects: [changes-etcd, changes-etcd-itself]

H10.even:
  policy: []
  meaning: >-
    etcd has an even number of members. Four members, for example, tolerate no more failures than
    three.
  limit: There is no threshold, and it only warns.
  repair: Add one more server with etcd.
  effects: [starts, changes-etcd]

H11.read-only:
  policy: []
  meaning: A file system that RKE2 writes to is mounted read-only.
  repair: If the kernel logged disk errors, repair the file system before remounting it.
  effects: [harmless]

H11.memory:
  policy: []
  meaning: A node has little memory available, so its kernel may kill processes.
  limit: It fails below {memory_available_percent} % available.
  repair: Move workloads to other nodes, give the largest ones memory limits, or add memory.
  effects: [stops]

H11.disk:
  policy: []
  meaning: A file system that RKE2 writes to is nearly full, so the kubelet will evict pods.
  limit: It fails below {disk_free_percent} % free.
  repair: >-
    Remove old logs and unused images, or enlarge the file system. Never delete files from etcd's or
    containerd's directories by hand.
  effects: [harmless]

H11.inodes:
  policy: []
  meaning: A file system that RKE2 writes to has few inodes left, so soon no file can be created.
  limit: It fails below {disk_free_percent} % free.
  repair: Find the workload that creates many small files, and remove the files it no longer needs.
  effects: [harmless]

H11.disk-filling:
  policy: []
  meaning: A file system will soon be full if it keeps filling at this rate.
  limit: >-
    It warns if less than {disk_forecast_percent} % is free and the file system will be full within
    {forecast} s.
  repair: >-
    Find the directory that is growing and limit what writes to it, or enlarge the file system.
  effects: [harmless]

H11.inodes-filling:
  policy: []
  meaning: A file system will soon run out of inodes at this rate.
  limit: >-
    It warns if less than {disk_forecast_percent} % are free and they will run out within {forecast}
    s.
  repair: Find the directory whose number of files is growing, and make its workload clean up.
  effects: [harmless]

H12.skew:
  policy: []
  meaning: >-
    A node's clock differs from the workstation's. Certificates, tokens and Leases depend on the
    time.
  limit: It fails if the difference exceeds {clock_skew} s.
  repair: >-
    Give the node a time server that it can reach. If all nodes differ by the same amount, check
    this machine's clock first.
  effects: [harmless]

H12.unsynchronized:
  policy: [caused-by-restart]
  meaning: The node's kernel reports that its clock is not synchronized.
  repair: Check that the host's time service runs, and reaches its servers on UDP 123.
  effects: [harmless]

H13.firewalld:
  policy: []
  meaning: firewalld is active on a node, and conflicts with the rules of the network plugin.
  limit: There is no threshold, and it only warns.
  repair: >-
    Disable firewalld, as RKE2's manual asks. If it has to stay, open RKE2's ports, trust the pod
    and Service ranges, and waive this warning.
  effects: [stops]

H13.failed-unit:
  policy: []
  meaning: A systemd unit other than RKE2 and keepalived has failed.
  limit: There is no threshold, and it only warns.
  repair: >-
    Repair the unit, or disable it if it is not needed. Then clear its state with `systemctl
    reset-failed`.
  effects: [harmless]

H13.crash-loop:
  policy: []
  meaning: A systemd unit other than RKE2 and keepalived has exited and waits to be restarted.
  limit: There is no threshold, and it only warns.
  diagnose: Read what the unit's journal shows before each exit.
  repair: Repair the error in the unit's journal, or disable the unit if it is not needed.
  effects: [stops]

H13.stopped:
  policy: [caused-by-restart]
  meaning: The unit of RKE2 or keepalived is not running on a node.
  diagnose: Read the unit's journal from its last start.
  repair: >-
    Unless the unit was stopped for maintenance or a restore, fix the last error in its journal and
    start it.
  effects: [starts, starts-rke2]

H13.runtime:
  policy: [caused-by-restart]
  meaning: RKE2 is running on a node, but requests to its containerd are refused or time out.
  repair: >-
    If the process is stopped (state T), resume it with SIGCONT. If it waits for its disk (state D),
    repair the disk. Otherwise restart RKE2 on this node, while the other servers are healthy.
  effects: [stops-node, starts]

H13.disabled:
  policy: []
  meaning: The unit of RKE2 or keepalived will not start at the next boot.
  repair: >-
    Enable the unit with systemctl, which does not restart it. For RKE2's unit, first correct any
    `H13.fatal-setting` on that node.
  effects: [harmless]

H13.restarts:
  policy: [counter, caused-by-restart]
  meaning: systemd keeps restarting RKE2 or keepalived.
  limit: >-
    It fails above {service_restarts} restarts in 24 hours. Until the suite has tracked the restarts
    for a day, it also uses the total since boot, if its average per day exceeds the daily limit and
    the last restart was within 24 hours. That warns, and fails above {service_total_restarts}.
  diagnose: Read what the journal shows before each exit.
  repair: >-
    Repair the error that the journal shows before each exit. On a server, also check whether etcd
    is slow or memory is short.
  effects: [harmless]

H13.configuration:
  policy: []
  meaning: >-
    RKE2's configuration files have a misspelled key, which RKE2 ignores, or a server advertises the
    VIP as its own address.
  limit: There is no threshold, and it only warns.
  repair: >-
    Correct the file before RKE2 restarts. A corrected key takes effect at that restart, so first
    check that you still want its value.
  effects: [harmless]

H13.fatal-setting:
  policy: []
  meaning: >-
    RKE2's next start would fail or lose the cluster's data. Its settings cannot be parsed, have a
    value that it refuses or a key with dashes, still have `cluster-reset` or a restore path, or
    switch between etcd and an external datastore.
  limit: >-
    A value with which RKE2 has started counts as valid. If the API cannot say that, an unknown
    choice, such as another `cni`, only warns.
  repair: Correct the file before RKE2 restarts or the node reboots.
  effects: [harmless]

H13.restore-guard:
  policy: [never-accepted]
  meaning: >-
    An unfinished restore has installed a start guard, a systemd drop-in that keeps RKE2 from
    starting. Until the restore starts this node, RKE2 does not come back after a crash, a restart
    or a reboot.
  limit: There is no threshold.
  repair: >-
    Start and stop nothing by hand. Run `rke2-acceptance restore status`, and finish or abandon the
    restore.
  effects: [harmless]

H13.rancher-agent:
  policy: []
  meaning: >-
    rancher-system-agent is not working on a node that Rancher provisioned, so Rancher can neither
    configure nor upgrade the node.
  limit: It fails if the unit is stopped or not enabled, and warns if it is not installed.
  repair: >-
    Read the unit's journal, then enable and start the unit on one node at a time. Rancher's pending
    changes then apply, and may restart RKE2.
  effects: [stops-node, starts]

H14.container:
  policy: []
  meaning: A container was OOM-killed in the last 24 hours.
  limit: It fails for a container in kube-system, and warns elsewhere.
  repair: Raise the container's memory limit, or find out why it needs more.
  effects: [changes-etcd]

H14.kernel:
  policy: []
  meaning: A node's kernel has OOM-killed a process in the last 24 hours.
  limit: There is no threshold, and it only warns.
  repair: >-
    Find the process in the kernel's log. Raise its memory limit, or move pods away if the node ran
    out of memory.
  effects: [changes-etcd]

H40.pids:
  policy: []
  meaning: A node is running out of process IDs.
  limit: >-
    It warns above {kernel_table_warn_percent} % in use, and fails above {kernel_table_fail_percent}
    %.
  repair: >-
    Find the workload that leaks processes or threads, or raise the sysctls kernel.pid_max and
    kernel.threads-max.
  effects: [harmless]

H40.file-descriptors:
  policy: []
  meaning: A node is running out of file descriptors.
  limit: >-
    It warns above {kernel_table_warn_percent} % in use, and fails above {kernel_table_fail_percent}
    %.
  repair: Find the workload that keeps files open, or raise the sysctl fs.file-max.
  effects: [harmless]

H40.conntrack:
  policy: []
  meaning: A node's conntrack table is filling up. When it is full, new connections are dropped.
  limit: >-
    It warns above {kernel_table_warn_percent} % in use, and fails above {kernel_table_fail_percent}
    %.
  repair: >-
    Find the workload that opens the connections, or raise the sysctl
    net.netfilter.nf_conntrack_max. If kube-proxy runs, also raise `conntrack-max-per-core=N` in
    `kube-proxy-arg`, or the sysctl lasts only until RKE2 restarts.
  effects: [harmless]
  edits: in-part

H41.bond:
  policy: []
  meaning: A member of a bonded interface has no link.
  limit: There is no threshold, and it only warns.
  repair: Check the cable, the transceiver and the switch port of that member.
  effects: [harmless]

H41.receive-errors:
  policy: []
  meaning: An interface receives packets with errors.
  limit: It warns above {network_errors_percent} % of the packets.
  repair: >-
    Check the cable and the transceiver, and that the interface and its switch port have the same
    MTU.
  effects: [harmless]

H41.transmit-errors:
  policy: []
  meaning: An interface fails to send packets.
  limit: It warns above {network_errors_percent} % of the packets.
  repair: Check the link's speed and duplex, and the kernel's log for errors of the driver.
  effects: [harmless]

H41.forwarding:
  policy: []
  meaning: IP forwarding was turned off after RKE2 had started, which cuts off the node's pods.
  repair: Turn forwarding on with `sysctl -w`, and in /etc/sysctl.d so that a reload keeps it on.
  effects: [harmless]

H41.io-errors:
  policy: [counter]
  meaning: The kernel has logged errors of a disk, a mounted volume or a file system.
  limit: It fails for any such error in the last hour.
  repair: >-
    Find out which disk or volume the device is, and save its data. Repair or replace the storage
    behind it, and check the file system only while it is not mounted.
  effects: [harmless]

H41.raid-degraded:
  policy: []
  meaning: A software RAID array lacks a disk.
  limit: It fails, but only warns while the array is being rebuilt.
  repair: Replace the missing disk unless a rebuild is already running, and let the rebuild finish.
  effects: [harmless]

H41.raid-disk:
  policy: []
  meaning: A disk in a software RAID array is marked as failed.
  limit: There is no threshold, and it only warns.
  repair: Remove the failed disk from the array, and add a new one.
  effects: [harmless]

H42.load:
  policy: [keeps-grace-period]
  meaning: More processes wait on a node than its CPUs and disks can serve.
  limit: It warns above a 15-minute load average of {load_per_cpu} per CPU.
  repair: >-
    Move the busiest workloads to other nodes. If the CPUs are idle, look for a slow disk or a
    hanging mount.
  effects: [stops]

H42.cpu:
  policy: [keeps-grace-period]
  meaning: A node's CPUs are almost fully used.
  limit: It warns above a daily average of {cpu_busy_percent} %.
  repair: Give the busiest pods CPU requests that match their use, or add CPUs or nodes.
  effects: [changes-etcd]

H42.page-faults:
  policy: [keeps-grace-period]
  meaning: A node keeps reading memory pages back from disk.
  limit: It warns above a daily average of {major_faults_per_second} major faults per second.
  repair: Add memory, or raise the memory limit of the affected container.
  effects: [changes-etcd]

H42.disk-queue:
  policy: [keeps-grace-period]
  meaning: A node's disk is saturated.
  limit: It warns above a daily average of {disk_queue_length} queued requests.
  repair: Move the workload that causes the I/O to another disk, or use a faster one.
  effects: [stops]
