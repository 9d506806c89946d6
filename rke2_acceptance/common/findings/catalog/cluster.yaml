# The findings about Kubernetes objects and components.

H15.mixed:
  policy: [settles, ended-by-upgrade]
  meaning: >-
    The kubelets run different versions. A kubelet that is a minor version ahead of an API server
    may be unable to start pods.
  limit: >-
    It fails, except during the first {roll_mixed_versions} s of an upgrade that the suite is
    tracking.
  repair: Finish the upgrade, one node at a time and servers first.
  effects: [continues-rollout]

H15.inventory:
  policy: [settles, caused-by-replacement]
  meaning: >-
    The cluster differs from the inventory: a node is missing, a node has another address or
    version, or etcd has another version.
  repair: >-
    If the change was intended, update the inventory. Otherwise find its cause, and do not downgrade
    a server to match.
  effects: [harmless]

H15.binary:
  policy: [settles, ended-by-upgrade]
  meaning: >-
    The rke2 binary on disk is not the version that is running, so the next restart changes the
    version.
  repair: >-
    Plan that upgrade, or reinstall the running version. Exclude RKE2 from automatic package
    updates.
  effects: [deletes]

H15.static-pod:
  policy: [settles, caused-by-restart]
  meaning: A Kubernetes component runs a different version from its node's kubelet.
  repair: Look for an image override in RKE2's configuration, or finish the upgrade.
  effects: [continues-rollout]
  edits: in-part

H15.rollout:
  policy: [settles, caused-by-restart]
  meaning: >-
    Cilium or the Ceph driver has an unfinished rollout, or does not run the version that the
    inventory pins.
  limit: A rollout that is making progress may take {transition} s.
  repair: >-
    Repair the pod that holds up the rollout. If the new version is intended, update `versions` in
    the inventory.
  effects: [changes-etcd]

H15.roll-overdue:
  policy: [settles]
  meaning: An upgrade or maintenance is still unfinished, and may have been forgotten.
  limit: The check reports this {roll_mixed_versions} s after the start.
  repair: Ask whoever opened the roll to finish it or to abandon it.
  effects: [starts]

H15.skipped:
  policy: [settles, reports-skipped-node]
  meaning: An upgrade or maintenance has skipped this node, which is still behind the others.
  limit: There is no threshold, and it only warns.
  repair: >-
    Give the node the same upgrade or maintenance. Only if it is gone for good, remove it from the
    cluster and the inventory.
  effects: [stops-node]

H16.missing:
  policy: [settles, keeps-grace-period, caused-by-replacement]
  accepted_with: [next.nodes, after.nodes]
  meaning: A node of the inventory is not registered with the cluster.
  diagnose: >-
    Read RKE2's journal on the node. If the node was removed on purpose, remove it from the
    inventory.
  repair: Correct the error in RKE2's journal, or remove a retired node from the inventory.
  effects: [starts]

H16.unlisted:
  policy: [settles, keeps-grace-period]
  accepted_with: [next.nodes, after.nodes]
  meaning: A registered node is not in the inventory, so it is checked through the API only.
  limit: There is no threshold, and it only warns.
  repair: Add the node to the inventory.
  effects: [harmless]

H16.not-ready:
  policy: [settles, keeps-grace-period, caused-by-restart]
  accepted_with: [next.nodes, after.nodes]
  meaning: A node is NotReady, or still has the taint of a node that is not ready.
  diagnose: >-
    Check that the machine is up, and read the Node's conditions and the kubelet's log. If it is
    gone for good, see "A machine is gone for good" in docs/troubleshooting.md.
  repair: >-
    Make sure that the machine is up, that RKE2 and the CNI's pod run on it, and that it reaches the
    servers on TCP 6443 and 9345.
  effects: [starts]

H16.heartbeat:
  policy: [settles, keeps-grace-period, caused-by-restart]
  accepted_with: [next.nodes, after.nodes]
  meaning: A node counts as Ready, but its kubelet has stopped renewing its Lease.
  limit: It fails if the Lease is older than {lease_age} s.
  diagnose: >-
    Check that the machine is up, and read the kubelet's log. If it is gone for good, see "A machine
    is gone for good" in docs/troubleshooting.md.
  repair: >-
    Bring back the kubelet or its connection to the API. If the node still stays Ready, check that
    the controller manager has a leader.
  effects: [starts]

H16.cordoned:
  policy: [settles, keeps-grace-period, caused-by-restart, caused-by-cordon]
  accepted_with: [next.nodes, after.nodes]
  meaning: A node is cordoned, so it gets no new pods.
  repair: Find out who cordoned the node, and uncordon it when their work is done.
  effects: [changes-etcd]

H16.condition:
  policy: [settles, keeps-grace-period, caused-by-node-outage]
  accepted_with: [next.nodes, after.nodes]
  meaning: A node has a condition that names a problem, such as DiskPressure.
  repair: >-
    Free the resource or repair the component that the condition names. The condition then clears
    automatically.
  effects: [harmless]

H16.flapping:
  policy: [settles, keeps-grace-period, caused-by-restart]
  accepted_with: [next.nodes, after.nodes]
  meaning: A node keeps changing between Ready and NotReady.
  limit: It warns above {node_flaps} recoveries in 24 hours.
  repair: Look for reboots, a lack of memory, and packet loss between the node and the servers.
  effects: [harmless]

H16.address:
  policy: [settles, keeps-grace-period]
  accepted_with: [next.nodes, after.nodes]
  meaning: >-
    Several live nodes report the same InternalIP, so pod traffic and requests for their kubelets
    reach the wrong node.
  repair: >-
    Set `node-ip` on each node to an address of its own, and make the CNI use that interface. If a
    server's address changes, its etcd member has to join again.
  effects: [harmless]

H16.taint:
  policy: [settles, keeps-grace-period, caused-by-restart]
  accepted_with: [next.nodes, after.nodes]
  meaning: >-
    A node keeps a taint that should be temporary. The node is waiting for initialization by a cloud
    provider or driver, is waiting for removal by an autoscaler, or is marked as shut down.
  limit: An agent that joins or leaves may have the taint for {transition} s.
  repair: >-
    Repair the controller that should remove the taint or the node, such as the cloud controller
    manager or the autoscaler.
  effects: [changes-etcd]

H17.crash-loop:
  policy:
    - caused-by-restart
    - caused-by-waiting-chart
    - ended-by-chart-upgrade
    - workload-if-recorded
  accepted_with: [next.addons, next.workloads, node.pods, after.workloads]
  meaning: A container keeps exiting soon after it starts.
  limit: >-
    It fails if the container is in CrashLoopBackOff, or has restarted more than {pod_restarts}
    times and has just crashed again. It also fails for a Ready container with that many restarts
    whose last run lasted under 10 minutes, unless a reboot, a drill, a roll or a restore ended that
    run. At most one restart counts for each 5 seconds of the kubelet's last pause, unless a
    liveness probe may have ended a run of 5 minutes or more. The failure becomes a
    warning once the container has run twice as long as last time, and for 15 seconds for each
    restart. The card says when that will be. It ends after a run of 10 minutes, or 15 minutes after
    the exit.
  diagnose: >-
    Read the pod's events and the log of the container's previous run, and find out what last
    changed.
  repair: Correct the error in the log of the container's previous run.
  effects: [changes-etcd]

H17.not-ready:
  policy:
    - caused-by-restart
    - caused-by-waiting-chart
    - caused-by-broken-cni
    - ended-by-chart-upgrade
    - workload
    - system-workload
  accepted_with: [next.addons, next.workloads, node.pods, after.workloads]
  meaning: A pod has not become Ready.
  limit: It fails after {transition} s.
  diagnose: The pod's events say what it is waiting for.
  repair: Provide what the pod's events say it is waiting for.
  effects: [changes-etcd]

H17.ignored:
  policy: [settles, caused-by-restart]
  accepted_with: [next.addons, next.workloads, node.pods, after.workloads]
  meaning: >-
    A node is Ready, but its kubelet has written no status for a pod that is bound to it. The
    kubelet's watch can stall after a restore of etcd, or after a server has come back with old
    data.
  limit: >-
    It fails if the pod has no status after two minutes, although the kubelet still renews its
    Lease.
  repair: Restart RKE2 on the node, and then its kube-proxy and CNI, which may be stale too.
  effects: [stops-node]

H17.terminating:
  policy: [caused-by-restart, caused-by-broken-cni, ended-by-chart-upgrade, workload]
  accepted_with: [next.addons, next.workloads, node.pods, after.workloads]
  meaning: A deleted pod still exists.
  limit: It fails {transition} s after the pod's grace period has ended.
  repair: >-
    Bring back the pod's node, or the controller that owns its finalizer. Force the deletion only
    when you know that its containers have stopped. If the node is gone for good, see "A machine is
    gone for good" in docs/troubleshooting.md.
  effects: [starts, stops]

H17.restarts:
  policy: [counter, caused-by-restart, caused-by-waiting-chart, ended-by-chart-upgrade, workload]
  accepted_with: [next.addons, next.workloads, node.pods, after.workloads]
  meaning: A container has restarted in the last 24 hours, and not because its node rebooted.
  limit: It warns about any restart, and fails above {pod_restarts} restarts.
  diagnose: Look at how the container last ended, and at whether the node has rebooted.
  repair: Find out why the container last exited, and correct that.
  effects: [changes-etcd]

H17.static-pod:
  policy: [caused-by-restart, ended-by-chart-upgrade, workload]
  accepted_with: [next.addons, next.workloads, node.pods, after.workloads]
  meaning: A node lacks a static pod that its role requires, such as kube-apiserver or kube-proxy.
  diagnose: Read RKE2's journal and the kubelet's log on the node.
  repair: >-
    Correct the error in RKE2's journal or the kubelet's log. RKE2 writes the manifest again when it
    restarts; restart a server only while the others are healthy.
  effects: [stops-node]

H17.kube-proxy:
  policy: [caused-by-restart]
  accepted_with: [next.addons, next.workloads, node.pods, after.workloads]
  meaning: kube-proxy is disabled, the CNI does not replace it, and the CNI or DNS is failing.
  repair: >-
    Remove `disable-kube-proxy` and restart RKE2 on one node at a time, or turn on Cilium's
    replacement for kube-proxy.
  effects: [stops-node, changes-etcd]

H17.sandbox:
  policy: [caused-by-restart, ended-by-chart-upgrade, workload]
  accepted_with: [next.addons, next.workloads, node.pods, after.workloads]
  meaning: >-
    The CNI cannot give the pods on a node a network, because its token is rejected, it has no free
    address, or its agent has not set up the node.
  limit: It fails when a pod has waited for {transition} s.
  repair: >-
    If the token is rejected, restart the CNI's pod on that node. Otherwise correct the error in
    that pod's log.
  effects: [stops, replaces-pods]

H18.no-leader:
  policy: []
  meaning: >-
    The scheduler or the controller manager has no leader, so pods are not scheduled or replaced.
  limit: >-
    It fails if the leader's Lease has expired, and was last renewed over {leader_lease_age} s ago.
  diagnose: Read the component's log on each server.
  repair: Correct the error in the component's log.
  effects: [harmless]

H19.missing:
  policy: [ended-by-chart-upgrade]
  meaning: The cluster has no HelmChart, although RKE2's bundled charts are not disabled.
  diagnose: >-
    Look in the journal of rke2-server for manifests that it could not apply, and in
    server/manifests for .skip files.
  repair: >-
    Look in the journal of rke2-server for manifests that it could not apply, and in its
    server/manifests directory for .skip files.
  effects: [harmless]

H19.failed:
  policy: [ended-by-chart-upgrade]
  meaning: The installation of a HelmChart has failed.
  diagnose: >-
    Read the log of the chart's helm-install Job. Do not delete the HelmChart, which uninstalls the
    release.
  repair: >-
    Correct the chart or HelmChartConfig values that the helm-install Job's log rejects. Do not
    delete the HelmChart, because that uninstalls the chart.
  effects: [changes-etcd]

H19.incomplete:
  policy: [caused-by-waiting-chart, caused-by-broken-cni, ended-by-chart-upgrade]
  meaning: The Job that installs a chart has failed or is stuck.
  limit: A running Job may take {transition} s.
  diagnose: Read the Job's log, or the events of its pod if that has not started.
  repair: >-
    Correct the error in the Job's log. If its pod has not started, make sure that it can be
    scheduled and can pull its image.
  effects: [changes-etcd]

H19.release:
  policy: [caused-by-waiting-chart, ended-by-chart-upgrade]
  meaning: >-
    A chart's Helm release has failed, is stuck or is missing, even if its Job has completed. The
    chart is outdated, partly upgraded or not installed.
  limit: >-
    Helm's first attempt counts as stuck after the chart's `timeout` (5 minutes by default). While
    the Job is running, the check waits at least {transition} s.
  diagnose: >-
    Read the Job's log, which may take several tries because the controller keeps replacing the Job.
    Do not delete the HelmChart or set its failurePolicy to reinstall, because both uninstall the
    release.
  repair: >-
    Correct the error in the Job's log. Do not delete the HelmChart or set its failurePolicy to
    reinstall, because both uninstall the release.
  effects: [changes-etcd]

H19.uninstalling:
  policy: []
  meaning: A HelmChart was deleted, but its uninstallation does not end.
  limit: It fails an hour after the deletion.
  diagnose: Read the log of the chart's helm-delete Job, and find out who deleted the chart.
  repair: >-
    If the deletion was intended, correct the error in the helm-delete Job's log. Otherwise back up
    the chart's objects first, because uninstalling a chart with CRDs also deletes their resources.
  effects: [changes-etcd]

H19.loop:
  policy: []
  meaning: Helm keeps upgrading a chart, which loads the API server and etcd.
  limit: It warns at 5 successful revisions within 3 minutes, or 9 within 30 minutes.
  repair: >-
    Find what keeps changing the HelmChart or its HelmChartConfig, such as a GitOps tool or
    manifests that differ between the servers. If nothing does, look in RKE2's release notes for a
    fix of its Helm controller.
  effects: [harmless]

H20.claim:
  policy: [user-activity-if-pending]
  meaning: A PersistentVolumeClaim is still Pending, or has lost its volume.
  limit: A claim may be Pending for {transition} s.
  diagnose: Read the claim's events and the log of its StorageClass's provisioner.
  repair: >-
    For a Pending claim, make sure that its StorageClass exists and its provisioner runs. For a Lost
    one, restore its PersistentVolume.
  effects: [changes-etcd]

H20.resize:
  policy: []
  meaning: A claim's volume cannot be expanded or modified as requested.
  limit: It only warns, once the error is {transition} s old.
  repair: Correct the quoted error. The storage driver then tries again.
  effects: [changes-etcd]

H20.volume:
  policy: []
  meaning: A PersistentVolume has failed or is still Pending.
  limit: A volume may be Pending for {transition} s.
  diagnose: >-
    Read the volume's events. It may have data that is still needed, so do not delete it yet.
  repair: >-
    Correct the error that the storage driver reports in the volume's events. Before deleting the
    volume, check for data you need.
  effects: [changes-etcd]

H20.released:
  policy: []
  meaning: A released volume with the reclaim policy Delete has not been deleted.
  limit: It warns after {stuck_deletion} s, and fails after {neglected} s.
  diagnose: Read the log of the volume's provisioner.
  repair: Correct the error in the provisioner's log.
  effects: [changes-etcd]

H20.attachment:
  policy: [caused-by-restart]
  meaning: A volume cannot be attached to a node or detached from it.
  diagnose: >-
    Read the log of the CSI driver. Do not force a detach while a node may still write to the
    volume.
  repair: >-
    Repair the CSI driver or its connection to the storage. Do not force a detach while a node may
    still write to the volume.
  effects: [changes-etcd]

H20.driver:
  policy: [caused-by-restart]
  meaning: >-
    Pods of the Ceph CSI driver are missing or not Ready, so Ceph volumes cannot be provisioned or
    mounted.
  limit: A pod may take {transition} s to start.
  diagnose: Read the events of the driver's pods, and check that its chart is still installed.
  repair: Correct what the pods' events report, or install the driver's chart if it is gone.
  effects: [changes-etcd]

H20.monitors:
  policy: []
  meaning: A node cannot connect to Ceph's monitors.
  limit: >-
    It fails if one of Ceph's ports is unreachable on every monitor, and otherwise warns. A
    connection times out after {ceph_port} s.
  repair: Check the monitors, and the link, routes and firewall rules for the Ceph network.
  effects: [harmless]

H20.ended-pod:
  policy: []
  meaning: A pod of the Ceph driver has terminated but was not removed.
  limit: There is no threshold, and it only warns.
  repair: Delete the terminated pod.
  effects: [stops]

H20.space:
  policy: []
  meaning: A mounted volume is running out of space.
  limit: >-
    It warns below {volume_free_warning_percent} % free, and fails below {volume_free_percent} %.
  repair: Delete data that you no longer need, or request more storage in the claim's manifest.
  effects: [changes-etcd]

H20.inodes:
  policy: []
  meaning: A mounted volume is running out of inodes.
  limit: >-
    It warns below {volume_free_warning_percent} % free, and fails below {volume_free_percent} %.
  repair: Delete small files that are no longer needed, or request more storage in the claim.
  effects: [changes-etcd]

H20.volume-gone:
  policy: []
  meaning: A claim is Bound, but its Longhorn volume was deleted, so its pods cannot use their data.
  repair: Restore the volume from a Longhorn backup, or give the workload a new claim.
  effects: [changes-etcd]

H20.terminating:
  policy: [user-activity]
  meaning: >-
    A claim was deleted, but a pod still uses it. The claim disappears when that pod terminates.
  limit: It warns after {stuck_deletion} s, and fails after {neglected} s.
  repair: >-
    If its data is needed, copy it or set the volume's reclaim policy to Retain. Only then stop the
    pods that use the claim.
  effects: [stops, changes-etcd]

H20.replicas:
  policy: []
  accepted_with: [next.volumes, after.volumes]
  meaning: A Longhorn volume is faulted, or has fewer healthy replicas than it should.
  limit: >-
    It fails at once for a faulted volume. For a degraded volume, it warns at first and fails after
    {neglected} s.
  repair: >-
    Bring back the node or the disk of the missing replica. If it is gone for good, make room for a
    new one.
  effects: [starts]

H21.no-endpoint:
  policy: [caused-by-broken-cni]
  meaning: >-
    An admission webhook has no ready pod, so the API server rejects every request that the webhook
    matches.
  limit: It fails unless the webhook's failurePolicy is Ignore.
  diagnose: >-
    Find out why the webhook's Service has no Ready pod, and whether its product was uninstalled.
  repair: >-
    Bring back the pods behind the webhook's Service. Delete the webhook's configuration only if its
    product was uninstalled.
  effects: [changes-etcd]

H21.unreachable:
  policy: []
  meaning: The API server's calls to a required webhook fail, although its pods may be Ready.
  limit: >-
    It fails if calls have failed and the webhook is still unreachable. The check warns if the
    webhook's port is open but no call has succeeded yet.
  repair: >-
    Make the webhook listen on its Service's target port, with a certificate that its caBundle
    trusts. If calls time out, check the pod network and the network policies.
  effects: [changes-etcd]

H21.ca-bundle:
  policy: []
  meaning: The CA in a webhook's caBundle has expired or expires soon.
  limit: >-
    It fails with fewer than {webhook_ca_days} days left. If the CA's lifetime is under 89 days, the
    limit is at most a tenth of that lifetime. A webhook with the failurePolicy Ignore only causes a
    warning.
  repair: Renew the webhook's CA and certificate with the tool that installed it.
  effects: [changes-etcd]

H22.unavailable:
  policy: []
  meaning: An aggregated API is unavailable, which also blocks the deletion of namespaces.
  limit: It fails after {transition} s.
  diagnose: Check the pods behind its Service, and whether its product was uninstalled.
  repair: >-
    Bring back the pods behind its Service, and let the servers reach them. Delete the APIService
    only if its product was uninstalled.
  effects: [changes-etcd]

H29.encryption:
  # The gate `before.encryption` rejects the problems that a rotation does not repair.
  policy: [settles, repaired-by-key-rotation]
  meaning: A server does not encrypt Secrets as configured, or the servers disagree about the keys.
  repair: >-
    Compare the encryption status of all servers, and take a snapshot before any change. Finish an
    interrupted key rotation instead of starting another.
  effects: [changes-etcd]

H29.plaintext:
  policy: [settles, repaired-by-key-rotation]
  meaning: Encryption is enabled, but etcd stores a sample Secret as plaintext.
  repair: Take a snapshot, and then rotate the keys, which encrypts all data again.
  effects: [changes-etcd]

H30.unavailable:
  policy: [caused-by-restart, caused-by-broken-cni, workload, system-workload]
  accepted_with: [next.addons, next.workloads, node.pods, after.workloads]
  meaning: >-
    A Deployment, StatefulSet or DaemonSet has fewer available pods than it wants, or a server has
    no kube-vip pod.
  limit: >-
    It fails after {transition} s without progress, or when the workload's controller reports a
    failure.
  diagnose: Read the events of the workload, and the logs of its pods that are not Ready.
  repair: >-
    Repair the pods that are not Ready. If pods are missing, the workload's events name the quota,
    policy or webhook that rejects them.
  effects: [changes-etcd]

H30.generation:
  policy: [workload]
  accepted_with: [next.addons, next.workloads, node.pods, after.workloads]
  meaning: A workload was changed, but its controller has not reacted.
  limit: It fails after {transition} s.
  diagnose: Check that kube-controller-manager has a leader, and search its log for this workload.
  repair: >-
    Make sure that kube-controller-manager has a leader, and correct the error that it logs for this
    workload.
  effects: [harmless]

H30.rollout:
  policy: [caused-by-broken-cni, workload]
  accepted_with: [next.addons, next.workloads, node.pods, after.workloads]
  meaning: The rollout of a workload is stuck.
  limit: It fails after {transition} s without progress, or at the workload's own deadline.
  diagnose: Read the events and the logs of the new pods.
  repair: Repair the new pods, or revert the change at its source, such as Git.
  effects: [changes-etcd]

H30.misscheduled:
  policy: [workload]
  accepted_with: [next.addons, next.workloads, node.pods, after.workloads]
  meaning: A DaemonSet has pods on nodes that should not run them.
  limit: It warns after {transition} s.
  repair: If the pods belong on those nodes, add a toleration or label. Otherwise delete the pods.
  effects: [stops, changes-etcd]

H30.add-on:
  policy: []
  accepted_with: [next.addons, next.workloads, node.pods, after.workloads]
  meaning: >-
    The workload of a bundled chart, of the CNI or of kube-vip is missing, is scaled to zero or does
    not cover its nodes.
  limit: It fails, except during the first {transition} s after the chart has changed.
  repair: >-
    Scale the workload up again, or restore it from its chart or manifest. If you replaced a bundled
    add-on on purpose, waive this finding. Listing its chart under `disable` in RKE2's configuration
    uninstalls the chart and deletes its objects, even those that the replacement uses. For the CNI
    or CoreDNS, that takes the pod network or DNS down.
  effects: [changes-etcd]

H30.rancher-agent:
  policy: [workload]
  accepted_with: [next.addons, next.workloads, node.pods, after.workloads]
  meaning: >-
    One of Rancher's agents in the cluster is missing or scaled to zero, so Rancher cannot manage
    the cluster.
  limit: It fails for cattle-cluster-agent, and warns for fleet-agent.
  repair: Scale the agent up, or apply the cluster's registration manifest from Rancher again.
  effects: [changes-etcd]

H31.no-endpoint:
  policy: [caused-by-broken-cni]
  meaning: >-
    The cluster's DNS Service is missing or has no ready endpoint, so pods cannot resolve names.
  limit: At least one endpoint must be ready.
  diagnose: >-
    Read the events and the logs of the DNS pods, or the events of their Deployment if there are
    none.
  repair: Restore the DNS Service or Deployment, or correct what the pods' events and logs report.
  effects: [changes-etcd]

H31.cache:
  policy: []
  meaning: Pods use a link-local name server, but no DaemonSet runs a DNS cache.
  limit: There is no threshold, and it only warns.
  repair: Restore the node-local DNS cache, unless the hosts run one themselves.
  effects: [changes-etcd]

H32.failed:
  policy: [user-activity]
  meaning: A Job has failed.
  limit: There is no threshold, and it only warns.
  diagnose: Read the log of the Job's pod. The finding ends when the failed Job is deleted.
  repair: >-
    Fix the error in the pod's log, run the Job again if it is needed, and delete the failed Job.
  effects: [changes-etcd]

H32.running:
  policy: [caused-by-broken-cni, user-activity]
  meaning: A Job has been running for unusually long.
  limit: It warns after the Job's deadline, or after {job_duration} s if the Job has none.
  repair: >-
    Check the Job's log for progress. If the Job needs this long, set its `activeDeadlineSeconds`.
  effects: [changes-etcd]

H32.cron-job:
  policy: [user-activity]
  meaning: All runs of a CronJob since its last success have failed.
  limit: It warns at once, and fails after {neglected} s.
  diagnose: Read the log of the CronJob's last Job.
  repair: Correct the error in the log of its last Job, or suspend the CronJob if it is not needed.
  effects: [changes-etcd]

H33.pods:
  policy: []
  meaning: A node runs almost as many pods as its kubelet allows.
  limit: It warns above {node_pods_percent} % of the node's maximum.
  repair: >-
    Spread the pods over more nodes, or raise the kubelet's `max-pods` within the size of the node's
    pod range.
  effects: [stops]

H33.overcommit:
  policy: []
  meaning: The pods' requests for CPU or memory would not fit on the other nodes if a node failed.
  limit: >-
    It only warns. It does not count the failed node's static pods, DaemonSet pods or other pods
    that cannot move.
  repair: Add a node, or lower the requests that exceed what the pods use.
  effects: [changes-etcd]

H33.quota-overcommit:
  policy: []
  meaning: The ResourceQuotas together promise much more than the cluster has.
  limit: It warns above {quota_overcommit_percent} % of the CPU or memory.
  repair: Lower the quotas, or add nodes.
  effects: [changes-etcd]

H33.quota:
  policy: []
  meaning: A namespace has almost used up a ResourceQuota, so new objects may be rejected.
  limit: It warns above {quota_used_percent} % of the quota.
  repair: Raise the quota in its manifest, or remove what is no longer needed.
  effects: [changes-etcd]

H33.autoscaler:
  policy: []
  meaning: >-
    A HorizontalPodAutoscaler cannot scale, stays at its maximum, or does not reach its desired
    number of replicas.
  limit: It warns after {transition} s.
  repair: >-
    Raise `maxReplicas` if it was reached. Otherwise check that the scaled workload exists and has
    resource requests and metrics.
  effects: [changes-etcd]

H33.disruption-budget:
  policy: []
  meaning: A PodDisruptionBudget has fewer healthy pods than it requires, so it blocks drains.
  limit: It warns after {transition} s.
  repair: Repair or add pods, or correct a budget that requires more pods than the workload has.
  effects: [changes-etcd]

H34.unreachable:
  policy: [caused-by-restart]
  meaning: An API server cannot reach a kubelet, so logs and exec fail for its pods.
  limit: >-
    A kubelet must answer within {kubelet_request} s. With SSH, each server's own API server is also
    tried with every node.
  diagnose: >-
    Check that the kubelet runs, that the node reaches every server on TCP 9345, and that TCP 10250
    is open between the nodes.
  repair: >-
    Make sure that the kubelet runs, that the node reaches every server on TCP 9345, and that TCP
    10250 is open between the nodes.
  effects: [starts]

H34.evictions:
  policy: []
  meaning: A kubelet has evicted pods in the last 24 hours.
  limit: There is no threshold, and it only warns.
  repair: >-
    Free the disk space or memory that the eviction names, or correct the pod's requests and limits.
  effects: [changes-etcd]

H34.client-certificate:
  policy: []
  meaning: A kubelet has failed to renew its client certificate in the last 24 hours.
  limit: There is no threshold, and it only warns.
  repair: >-
    Look for pending or denied CertificateSigningRequests of the node, and for the error in the
    kubelet's log.
  effects: [harmless]

H34.server-certificate:
  policy: []
  meaning: A kubelet has failed to renew its serving certificate in the last 24 hours.
  limit: There is no threshold, and it only warns.
  repair: >-
    Verify and approve the node's pending CertificateSigningRequest, or repair the controller that
    should approve it.
  effects: [changes-etcd]

H34.pleg:
  policy: []
  meaning: A kubelet is slow to list its containers, which can make the node NotReady.
  limit: It warns if more than {kubelet_slow_percent} % of the listings take over {pleg_relist} s.
  repair: >-
    Look for a saturated disk, a hanging mount or errors in containerd's log, and move pods off the
    node.
  effects: [stops]

H34.pod-start:
  policy: []
  meaning: A kubelet is slow to start or update pods.
  limit: >-
    It warns if more than {kubelet_slow_percent} % of the starts and updates are estimated to take
    over {pod_sync} s.
  repair: Look in the pods' events for slow image pulls, volume mounts or network setup.
  effects: [harmless]

H34.client-errors:
  policy: [caused-by-key-rotation]
  meaning: A kubelet's requests to the API get server errors.
  limit: It warns above {api_error_percent} % of a day's requests.
  repair: >-
    Find the failing requests in the kubelet's log, and repair the API server or the webhook that
    answers them.
  effects: [changes-etcd]

H35.down:
  policy: []
  meaning: The Kubernetes API refuses connections or is not ready at the cluster's endpoint.
  repair: >-
    If the servers' own API servers are ready, repair the load balancer or the VIP. Otherwise start
    with etcd, the disks and the journal of rke2-server.
  effects: [starts]

H35.not-ready:
  policy: [caused-by-restart]
  meaning: The API server on one server is not ready.
  diagnose: Read its failed readiness checks and RKE2's journal. Stop no other server meanwhile.
  repair: >-
    Repair the cause in its readiness check or RKE2's journal, often the local etcd member. Stop no
    other server meanwhile.
  effects: [starts]

H35.errors:
  policy: [caused-by-key-rotation]
  meaning: An API server answers many requests with 5xx errors.
  limit: It warns above {api_error_percent} % of a day's requests.
  repair: >-
    Look in the API server's log for a failing webhook, an unavailable APIService or timeouts of
    etcd.
  effects: [harmless]

H35.terminated:
  policy: []
  meaning: An API server terminates requests because it is overloaded.
  limit: It warns above {api_terminated_percent} % of a day's requests.
  repair: >-
    Find and limit the client that sends the most requests, or give the servers more CPU and memory.
  effects: [harmless]

H35.client-errors:
  policy: [caused-by-key-rotation]
  meaning: Requests that an API server itself sends get 5xx errors.
  limit: >-
    It warns above {api_error_percent} % of a day's requests. A GET with status 500 does not count,
    because such errors occur whenever the API server starts.
  repair: >-
    Find the webhook or the aggregated API that fails in the API server's log, and repair its pods.
  effects: [changes-etcd]

H35.aggregated:
  policy: []
  meaning: Aggregated APIs, such as that of metrics-server, were repeatedly unavailable.
  limit: It warns above {aggregated_api_errors} such errors in 24 hours.
  repair: >-
    Find out why the pods behind the APIService restart, or why this server does not always reach
    them.
  effects: [harmless]

H35.port-blocked:
  policy: []
  accepted_with: [next.rejoin]
  meaning: >-
    A server listens on port 2379, 2380, 6443 or 9345, but a node that uses the port cannot open a
    new connection to it. Established connections hide this until something restarts.
  limit: >-
    It fails if two attempts in a row fail. Port 9345 only warns while that node reaches another
    server's.
  repair: Allow the port in every firewall between the nodes before you restart any of them.
  effects: [harmless]

H35.vip:
  policy: []
  meaning: kube-vip's address is on no server, or on several.
  limit: Exactly one server must hold it.
  repair: >-
    Make sure that kube-vip runs on every server and can renew its Lease. Only the leader, which
    kube-vip's log names, may have the address.
  effects: [starts]

H36.terminating:
  policy: []
  meaning: A deleted namespace does not disappear.
  limit: It warns after {stuck_deletion} s, and fails after {neglected} s.
  repair: >-
    Repair the APIService or the finalizer's controller that the namespace's conditions name.
    Removing a finalizer by hand leaves its resources behind.
  effects: [changes-etcd]

H37.node-added:
  policy: []
  meaning: The cluster has a node that the inventory does not list.
  limit: There is no threshold, and it only warns.
  repair: If the node is meant to be there, add it to the inventory.
  effects: [harmless]

H37.node-gone:
  policy: [caused-by-replacement]
  meaning: >-
    A node of the inventory, or one that an earlier run discovered, is no longer in the cluster.
  repair: >-
    Rejoin the node. If it was removed on purpose, update the inventory. If you use --ssh, add
    --forget=NAME once.
  effects: [starts]

H37.role:
  policy: []
  meaning: A node's role does not match the inventory.
  repair: Correct the node's role in the inventory, or find out who installed it differently.
  effects: [harmless]

H37.address:
  policy: []
  meaning: A node's address does not match the inventory.
  repair: >-
    Update the inventory, or give the node its address back and pin it with `node-ip`. To keep the
    new address of an etcd member, follow "Replacing a node" in docs/preflight.md.
  effects: [harmless]
  edits: in-part

H37.cni:
  policy: []
  meaning: The cluster's network plugin does not match the inventory.
  repair: Correct `network.cni` in the inventory, or find out who changed the plugin.
  effects: [harmless]

H37.network:
  policy: []
  meaning: The pod range, the Service range or the cluster's domain differs from the inventory.
  repair: >-
    Correct the inventory's `network` table, and check that all servers have the same settings.
  effects: [harmless]

H37.endpoint:
  policy: []
  meaning: The nodes join through an address that the inventory does not name.
  limit: There is no threshold, and it only warns.
  repair: Add the address to the inventory as `network.endpoint` or in `network.tls_san`.
  effects: [harmless]

H37.profile:
  policy: []
  meaning: A server's CIS profile differs from the inventory.
  repair: >-
    If the server was changed on purpose, update the inventory. Do not simply add `profile` to a
    server: RKE2 will not start without the etcd user and the CIS kernel settings, and the CIS Pod
    Security and network policies can block pods. Removing `profile` weakens Pod Security.
  effects: [harmless]

H37.part-added:
  policy: []
  meaning: A product is installed but not listed in the inventory, so it is not checked.
  limit: There is no threshold, and it only warns.
  repair: Add the product to `parts` in the inventory.
  effects: [harmless]

H37.part-gone:
  policy: []
  meaning: >-
    A product of the inventory, or one that an earlier run discovered, is no longer installed.
  repair: >-
    Reinstall it. If it was removed on purpose, remove it from `parts`. If you use --ssh, add
    --forget=NAME once.
  effects: [changes-etcd]

H37.scaled-down:
  policy: []
  meaning: An agent node is gone, possibly because an autoscaler removed it.
  limit: It warns only in the first run after the removal.
  repair: If no autoscaler removed the node, find out who did.
  effects: [harmless]

H38.no-address:
  policy: [keeps-grace-period]
  meaning: A Service of type LoadBalancer has no external address. Its node ports may still work.
  limit: It warns once the Service is {transition} s old, unless its workload is scaled to zero.
  repair: >-
    Install or repair a load balancer controller, such as MetalLB, kube-vip or RKE2's ServiceLB, and
    check that it has a free address. If only the node ports are used, change the type to NodePort.
  effects: [changes-etcd]

H38.selector:
  policy: [keeps-grace-period]
  meaning: >-
    A Service that gets traffic from outside selects no pod, and no workload would create one.
  limit: >-
    It warns once the Service is {transition} s old, unless a Kubernetes operator owns the Service.
  repair: Make the selector match the labels of the pods, or deploy the workload that is missing.
  effects: [changes-etcd]

H38.backend:
  policy: [keeps-grace-period]
  meaning: An Ingress routes to a Service or a port that does not exist, so those requests fail.
  limit: It warns once the Ingress is {transition} s old.
  repair: Correct the backend in the Ingress, or create the Service in the same namespace.
  effects: [changes-etcd]

H38.ingress-class:
  policy: [keeps-grace-period]
  meaning: An Ingress matches no existing IngressClass, so probably no controller serves it.
  limit: It warns once the Ingress is {transition} s old.
  repair: Set `ingressClassName` to a class that exists, or install the controller of its class.
  effects: [changes-etcd]

H38.gateway:
  policy: [keeps-grace-period]
  meaning: A Gateway or one of its listeners is not programmed, so it may accept no traffic.
  limit: It warns after {transition} s.
  repair: >-
    Fix what the Gateway's conditions report. If it is waiting for a controller, check that its
    GatewayClass exists and that the controller is running.
  effects: [changes-etcd]

H38.route:
  policy: [keeps-grace-period]
  meaning: An HTTPRoute has no Gateway, is rejected by it, or names a backend that cannot be used.
  limit: It warns after {transition} s.
  repair: >-
    Correct its `parentRefs` or `backendRefs`. Across namespaces, the Gateway has to allow the
    route, and a backend needs a ReferenceGrant.
  effects: [changes-etcd]
