# The example inventory of release 0.8.0, with a documentation address for the bastion.
# Every key is described in docs/inventory.md.
# Relative paths are relative to this file, `~` is the operator's home.

name: wetopi

# How a drill stops a server. RKE2's unit has KillMode=process: `unit` (systemctl stop
# alone) leaves etcd and the API running. `killall` also runs rke2-killall.sh; the apply log records
# it as a deviation from the runbook's literal command.
stop_method: killall

versions:
  rke2: v1.36.3+rke2r1
  kubernetes: v1.36.3
  etcd: 3.6.14
  cilium: 1.20.1               # chart and agents
  cilium-cli: v0.19.1          # ops01, handbook 2.1
  hubble-cli: v0.13.6
  helm: v3.19.0
  ansible-core: 2.21.3
  ceph-csi-rbd: 3.17.1         # chart
  argocd: v3.4.8               # server and CLI

# The only public address. Its nftables limit the rate of new SSH connections, by design.
bastion:
  name: wetopi-ops01
  address: 192.0.2.10
  port: 22
  user: ubuntu
  lan_address: 10.72.0.10
  key: /opt/data/.ssh/bigardo
  known_hosts: ~/.ssh/known_hosts
  proxmox_node: ns3249468
  vm_id: 8001

# An Ansible hosts.json can supply the VM addresses instead, or be compared with the ones here:
# hosts_json: ../../infrastructure/ansible/inventories/prod/hosts.json

# The first control plane bootstraps the cluster; the others join through the VIP.
# vip_priority is keepalived's: the highest-priority healthy control plane holds the VIP.
nodes:
  - name: rke-cp01
    address: 10.72.0.21
    role: control-plane
    vip_priority: 150
    proxmox_node: ns3243421
    vm_id: 8011
  - name: rke-cp02
    address: 10.72.0.22
    role: control-plane
    vip_priority: 100
    proxmox_node: ns3226939
    vm_id: 8012
  - name: rke-cp03
    address: 10.72.0.23
    role: control-plane
    vip_priority: 50
    proxmox_node: ns3214108
    vm_id: 8013
  - name: rke-platform01
    address: 10.72.0.41
    role: worker
    proxmox_node: ns31826929
    vm_id: 8021
  - name: rke-platform02
    address: 10.72.0.42
    role: worker
    proxmox_node: ns3226931
    vm_id: 8022
  - name: rke-platform03
    address: 10.72.0.43
    role: worker
    proxmox_node: ns31826925
    vm_id: 8023

gateway:
  name: wetopi-natgw01
  address: 10.72.0.2
  proxmox_node: ns3243421
  vm_id: 8031

network:
  vip: 10.72.0.20/23
  node_lan: 10.72.0.0/23       # vmbr4, VLAN 4
  pods: 10.64.0.0/14
  services: 10.68.0.0/16
  ceph: 192.168.96.0/20        # vmbr2, VLAN 2
  tls_san: [10.72.0.20, 10.72.0.21, 10.72.0.22, 10.72.0.23]
  api_port: 6443
  supervisor_port: 9345

keepalived:
  vrid: 51
  interface: eth0
  advert_int: 1
  script: /etc/keepalived/check_rke2_api.sh
  script_interval: 2
  fall: 3
  rise: 2

worker_label: wetopi.io/role=platform
control_plane_taint: node-role.kubernetes.io/control-plane=true:NoSchedule

# Paths on the workstation that runs the playbooks (runbook 0 item 9).
controller:
  infrastructure: ../../infrastructure
  docs: ../../docs
  ansible_playbook: ../../infrastructure/.venv/bin/ansible-playbook
  node_token: ../../infrastructure/ansible/files/rke2/node-token
  hosts_json: ../../infrastructure/ansible/inventories/prod/hosts.json

# Paths on ops01, from phase E on (runbook 0 item 9, handbook 2.1).
operations:
  infrastructure: ~/wetopi-infrastructure
  ansible_playbook: ~/wetopi-infrastructure/.venv/bin/ansible-playbook
  hosts_json: ~/wetopi-infrastructure/ansible/inventories/prod/hosts.json
  kubeconfig: ~/secrets/rke2-admin-kubeconfig
  bin: ~/bin
  snapshots: ~/rke2-snapshots  # outside cp01's failure domain

images:
  dns_check: registry.k8s.io/e2e-test-images/jessie-dnsutils:1.7
  sched_check: registry.k8s.io/e2e-test-images/busybox:1.36.1-1
  dns_utils: busybox:1.36
  netpol_web: nginx:1.27
  netpol_probe: busybox:1.36
  ceph_writer: nginx:alpine
  # Set these to use a mirror if the nodes have no Internet access. The defaults are cilium-cli's:
  # connectivity_curl, connectivity_json_mock, connectivity_dns, connectivity_echo,
  # connectivity_disrupt, connectivity_frr, connectivity_socat

# A checkout must be at this commit or a descendant of it.
commits:
  infrastructure: d553643      # creates /etc/rancher/rke2 before templating (PR #6)
  docs: "5740404"              # ADR-0004 and ADR-0005 merged; quoted, or YAML reads a number

# Names that the runbook fixes.
names:
  proxmox_snapshot: pre-rke2-apply
  etcd_snapshot: pre-addons-fase6
  infrastructure_repository: https://github.com/wetopi-platform/infrastructure.git
  argocd_namespace: argocd
  argocd_repository_secret: repo-infra-https
  argocd_application: root
  argocd_project: platform
  argocd_path: kubernetes/platform
  argocd_revision: main
  argocd_target_namespace: platform
  argocd_manifest_sha256: e223122b  # the runbook's prefix; docs/gitops.md has all 64 digits
  ceph_secret: csi-rbd-secret  # in kube-system
  # The host where F2.pre and F2.d run ceph and rbd. The runbook names no reachable Ceph host.
  # Install ceph-common, ceph.conf and a keyring on wetopi-ops01, a node or a host under `proxmox:`,
  # then set:
  # rbd_host: wetopi-ops01
  # rbd_user: NAME            # uses /etc/ceph/ceph.client.NAME.keyring; the default is admin

ceph:
  monitors: [192.168.96.10]
  ports: [3300, 6789]          # msgr2, msgr1
  gateway_interface: eth2      # the third NIC of wetopi-natgw01
  pool: kubernetes
  storage_class: ceph-rbd

# The saved plan that adds the gateway's Ceph interface (runbook F0), created on ops01 with:
#   tofu -chdir=tofu/proxmox/environments/prod plan -out=ceph-leg.tfplan
tofu:
  host: bastion                # or controller
  chdir: ~/wetopi-infrastructure/tofu/proxmox/environments/prod
  plan: ceph-leg.tfplan
  # Neither the runbook nor the handbook gives this resource address. If the plan has no such
  # resource, or it is another VM, F0.plan is UNKNOWN and reports the right address.
  resource: module.vm["wetopi-natgw01"].proxmox_virtual_environment_vm.this
  nics: network_device         # in that resource: the list of NICs ...
  ip_config: initialization.ip_config   # ... and cloud-init's addresses
  bridge: vmbr2                # of the NIC that is added

# Which group variables of the infrastructure checkout contain the values above, for 0.7. The runbook
# says that the CIDRs come from shared group variables, but not what they are called:
# group_vars: {vip: ..., pods: ..., services: ..., tls_san: ..., server_url: ...}

# How the Proxmox nodes are reached from ops01, so that 0.6 is measured instead of attested. Neither the
# runbook nor the handbook says (docs/inventory.md, "Access to the Proxmox nodes"):
# proxmox:
#   ns3243421: {address: ..., user: root}

# All timeouts, retries and budgets, in seconds unless the name says otherwise. The brackets give
# the source of each value; [suite] means that neither the runbook nor the handbook specifies it.
# The thresholds of the health checks can be set here too; docs/limits.md lists them.
limits:
  connect: 10                  # [suite] TCP, SSH handshake and authentication with one host
  command: 15                  # [suite] one command on one host, unless a more specific limit applies
  etcd: 15                     # [suite] one etcdctl through kubectl exec
  kubectl: 20                  # [suite] one kubectl get on a control plane
  api_request: 5               # [suite] one API request, connecting and TLS included
  ping: 15                     # [suite] ping -c 3 as a whole
  reconnect_backoff: 5         # [handbook 2] the bastion limits the rate of new connections
  clock_skew: 2                # [suite] a larger skew between two hosts makes a time comparison UNKNOWN
  parallel_commands: 8         # [suite] concurrent commands over the bastion connection, at most 8
  read_cap_bytes: 16777216     # [suite] output read from one command; the rest is dropped, with a note
  evidence_cap_bytes: 65536    # [suite] output kept in a log line; the rest goes to a side file

  vip_settle: 10               # [runbook gate C] a moving VIP must settle within this time
  vip_holds: 10                # [suite] how long the VIP must stay where it is
  vip_poll: 1                  # [suite] interval between checks of which node holds the VIP
  vip_failover: 10             # [runbook gate C] from stopping keepalived until the best peer has the VIP
  api_port_open: 600           # [runbook B] wait_for 127.0.0.1:6443 after a server's start

  outage_longest: 10           # [suite] the one API outage that stopping a control plane may cause ...
  outage_window: 15            # [suite] ... must fall within this window; none is allowed later
  outage_watch: 60             # [suite] how long the control plane stays stopped
  outage_lease: 40             # [suite] meanwhile, every other Ready node must renew its Lease in this time
  undo_failover: 120           # [suite] keepalived is restarted automatically after this time (C.5)
  undo_outage: 600             # [suite] the same for rke2-server (C.6, F6-2)
  sampler_interval: 0.25       # [suite] between the starts of two samples
  sampler_request: 1           # [suite] one sample; a TCP retransmission (after 1 s) must not rescue it
  sampler_baseline: 5          # [suite] sampling before the fault; one bad sample prevents the drill
  sampler_blind: 2             # [suite] losing the control target for longer makes the drill UNKNOWN
  sampler_blind_total: 5       # [suite] the same limit for the total of such periods in one drill
  authorization_window: 2700   # [suite] --window=45m
  authorization_countdown: 10  # [suite] the plan is shown this long before the first change

  p1_max_age: 300              # [suite] maximum age of the quorum and API check before a stop
  p3_max_age: 900              # [suite] maximum age of the snapshot digest comparison before a stop
  snapshot_save: 180           # [suite] etcd-snapshot save; its own client gives up at 120 s
  snapshot_copy: 900           # [suite] one snapshot from cp01 to ops01
  free_space_factor: 3         # [suite] free space on each server, as a multiple of the etcd database
  server_stop: 120             # [suite] from the stop to closed ports 2379 and 6443
  cluster_reset: 1200          # [handbook 5] 10 to 20 minutes; then FREEZE, it is never killed
  peer_rejoin: 600             # [runbook B, wait_for 600 s] from a peer's start to one more voter
  persist_failure: 120         # [runbook F6-3 step 6] "failed to start" recurs for longer: FAIL
  journal_quiet: 120           # [suite] an error counts as over if it was not logged for this long

  cilium_status: 300           # [suite] cilium status until every agent answers
  cilium_status_call: 30       # [suite] one call of cilium status, which can deadlock
  worker_registered: 600       # [runbook D] a worker registers, 60 tries ...
  worker_registered_poll: 10   # [runbook D] ... 10 s apart
  nodes_ready: 600             # [runbook D2] 6/6 Ready, 60 tries ...
  nodes_ready_poll: 10         # [runbook D2] ... 10 s apart
  lease_age: 60                # [suite] a node with an older Lease is not Ready, whatever its status
  dns_pod_ready: 300           # [runbook D2] kubectl wait --timeout=300s
  dns_utils_ready: 120         # [runbook D2] kubectl wait --timeout=120s
  connectivity_test: 5400      # [suite] cilium connectivity test as a whole
  connectivity_end: 60         # [suite] cleanup time for a test that timed out, before it is killed
  hubble_since: 300            # [runbook D2] hubble observe --since 5m
  hubble: 30                   # [suite] one hubble command, including its port-forward to hubble-relay
  hubble_last: 20              # [suite] the number of flows per node that hubble observe prints
  hubble_growth: 60            # [suite] hubble-relay must see a new flow within this time ...
  hubble_growth_poll: 2        # [suite] ... and its flow count is polled at this interval
  netpol_probe: 5              # [runbook D2] wget --timeout=5 against the denied pod
  dns_lookup: 45               # [suite] one nslookup, which gives up by itself after about 30 s
  trial_settles: 60            # [suite] service account, endpoints or policy takes effect
  trial_poll: 1                # [suite] interval between checks of temporary objects
  trial_removal: 120           # [suite] a temporary namespace must be gone within this time
  trial_lives: 900             # [suite] a test pod exits after this time if nothing removes it

  network_pod_ready: 120       # [suite] a pod of the network test must start, with its image pull
  network_accept: 20           # [suite] a kubelet must accept that pod, or its node counts as dead
  network_probe: 2             # [suite] one probe of the network test
  network_retries: 3           # [suite] how often a failed probe is repeated
  network_service: 20          # [suite] a new Service must work on every node
  network_parallel: 48         # [suite] the nodes on which the network test works at once
  network_full_mesh: 20        # [suite] up to this many nodes, every pair is tested

  drain: 300                   # [suite] drain, until every evicted pod is gone
  replicas_back: 300           # [suite] then every controller has its replicas again
  undo_drain: 900              # [suite] the drained node is uncordoned by itself (W-1)
  reboot: 600                  # [runbook W-2] Ready again within 10 min
  reboot_residue: 300          # [runbook W-2] no NotReady residue after ~5 min
  ready_holds: 60              # [suite] how long a node that came back, or a restarted unit, must stay up

  encryption_settles: 60       # [suite] until a starting server reports its encryption and hashes match
  ceph_port: 3                 # [runbook F1] nc -w 3
  pvc_bound: 60                # [runbook F2] Bound, and provisioned, within ~1 min
  pod_ready: 120               # [suite] a test pod with a mounted volume
  argocd_sync: 120             # [runbook G] argocd app wait --timeout 120
  argocd_self_heal: 360        # [suite] drift is healed; Argo CD reconciles every 180 s
