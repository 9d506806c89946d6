# The site of the built-in runbook. It has a real address.
# If this site is not yours, use this file only with --plan, which contacts nothing.
# If it is yours, copy the file and check the lines marked EDIT, which the runbook does not give.
#
# The file has only what differs from the defaults. docs/inventory.md describes every key, and
# docs/limits.md lists the timeouts.

name: wetopi

# How a drill stops a server. RKE2's unit has KillMode=process: `unit` (systemctl stop
# alone) leaves etcd and the API running. `killall` also runs rke2-killall.sh; the apply log records
# it as a deviation from the runbook's literal command.
stop_method: killall

# A gate stops if it finds another version than one that is listed here.
versions:
  rke2: v1.36.3+rke2r1
  kubernetes: v1.36.3
  cilium: 1.20.1               # chart and agents
  ansible-core: 2.21.3
  ceph-csi-rbd: 3.17.1         # chart
  argocd: v3.4.8               # server and CLI

# The only public address. Its nftables limit the rate of new SSH connections, by design.
bastion:
  name: wetopi-ops01
  address: 92.222.245.91
  user: ubuntu
  lan_address: 10.72.0.10
  key: /opt/data/.ssh/bigardo
  known_hosts: ~/.ssh/known_hosts
  proxmox_node: ns3249468
  vm_id: 8001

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
  # EDIT: replace ~/infrastructure with your checkout in these four lines.
  infrastructure: ~/infrastructure
  ansible_playbook: ~/infrastructure/.venv/bin/ansible-playbook
  node_token: ~/infrastructure/ansible/files/rke2/node-token
  hosts_json: ~/infrastructure/ansible/inventories/prod/hosts.json
  # EDIT: your clone of the docs repository. Without one, a person attests gate 0.1.
  docs: ~/wetopi-docs

# The kubeconfig on ops01, from phase E on. The other paths there default to the runbook's.
operations:
  kubeconfig: ~/secrets/rke2-admin-kubeconfig

# A checkout must be at this commit or a descendant of it.
commits:
  infrastructure: d553643      # creates /etc/rancher/rke2 before templating (PR #6)
  docs: "5740404"              # ADR-0004 and ADR-0005 merged; quoted, or YAML reads a number

# The other names default to the runbook's.
names:
  infrastructure_repository: https://github.com/wetopi-platform/infrastructure.git
  argocd_repository_secret: repo-infra-https
  argocd_manifest_sha256: e223122b  # the runbook's prefix; docs/gitops.md has all 64 digits
  # If you have a login to Ceph, name a host that has ceph-common, ceph.conf and a keyring.
  # Without one, a person attests gate F2.d.
  # rbd_host: wetopi-ops01
  # rbd_user: NAME            # uses /etc/ceph/ceph.client.NAME.keyring; the default is admin

ceph:
  # EDIT: list all monitors before F1, which tests the route only to those listed here. The runbook
  # names just this one, so ask Ceph's owner for the output of `ceph mon dump`.
  monitors: [192.168.96.10]
  ports: [3300, 6789]          # msgr2, msgr1
  gateway_interface: eth2      # the third NIC of wetopi-natgw01
  pool: kubernetes             # EDIT: the runbook only suggests this name
  storage_class: ceph-rbd

# The saved plan that adds the gateway's Ceph interface (runbook F0), created on ops01 with:
#   tofu -chdir=tofu/proxmox/environments/prod plan -out=ceph-leg.tfplan
tofu:
  host: bastion                # or controller
  chdir: ~/wetopi-infrastructure/tofu/proxmox/environments/prod
  plan: ceph-leg.tfplan        # EDIT: the name under which you save the plan
  # EDIT these two attributes of the gateway's VM unless your provider is bpg/proxmox.
  nics: network_device
  ip_config: initialization.ip_config
  bridge: vmbr2                # of the NIC that is added

# Which group variables of the infrastructure checkout contain the values above, for 0.7. The runbook
# says that the CIDRs come from shared group variables, but not what they are called:
# group_vars: {vip: ..., pods: ..., services: ..., tls_san: ..., server_url: ...}

# How the Proxmox nodes are reached from ops01, so that 0.6 is measured instead of attested. Neither the
# runbook nor the handbook says (docs/inventory.md, "Access to the Proxmox nodes"):
# proxmox:
#   ns3243421: {address: ..., user: root}
