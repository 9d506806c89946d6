# Errors that usually follow from another cause, the most telling one first.
# __init__.py describes the format.

default_logs: [node]

etcd-peer-address:
  match: ['rejected connection.*does not match any of dnsnames']
  meaning: a peer connects to etcd from an address that its certificate does not have
  repair: Check the routes and any NAT between the servers. Each has to reach the others from its `node-ip`.
  effects: [harmless]
  source: etcd-io/etcd:client/pkg/transport/listener_tls.go
  is_symptom: true
etcd-peer-authority:
  match: ['(prober detected unhealthy status|rejected connection on peer).*signed by unknown authority']
  logs: [etcd]
  meaning: this server's etcd and one of its peers have certificates from different CAs, as after the loss of server/tls
  repair: Compare server/tls/etcd/peer-ca.crt on all servers. On the one that differs, keep a copy of server/tls, and restore that directory from a backup. Do not change the others.
  effects: [deletes]
  restart: Then restart {unit} if it is this server that differs.
  source: k3s-io/k3s#13371
  is_symptom: true
etcd-peers-unreachable:
  match: ['(?<!127\.0\.0\.1)(?<!\[::1\]):(2380|2379): (connect: (no route|connection|network)|i/o timeout)', 'prober detected unhealthy status (eof|read)']
  meaning: this server cannot reach the etcd of another server
  repair: Start the other servers, and check that ports 2379 and 2380 are open between them. If the quoted address is on an interface that the servers do not share, its server has joined without the right `node-ip`. Do not remove a member or reset the cluster.
  effects: [starts-servers]
  source: etcd-io/etcd:server/etcdserver/api/rafthttp/probing_status.go
  is_symptom: true
  can_follow_from_closed_port: true
  if_ports_are_open: etcd-peers-listen
# No line shows this one. It replaces the advice to start servers that are measured to run.
etcd-peers-listen:
  meaning: this server's etcd does not get through to a member, although the other servers accept its connections
  repair: Compare the address that its log names with those of the servers. If it is on an interface that they do not share, its server has joined without the right `node-ip`. If it is a former server's, etcd's data still lists that member. Otherwise check the MTU between the servers. Do not remove a member or reset the cluster.
  effects: [harmless]
  source: etcd-io/etcd:server/etcdserver/api/rafthttp/probing_status.go
etcd-slow-disk:
  match: ['slow fdatasync', 'overloaded likely from slow disk']
  meaning: etcd is delayed by a slow disk or an overloaded host
  repair: Take other load off that disk, or give etcd a faster one.
  effects: [harmless]
  source: etcd-io/etcd:server/storage/wal/wal.go
  is_symptom: true
runtime-unresponsive:
  match: ['pleg was last seen active', 'container runtime is down', 'container runtime sanity check failed']
  meaning: containerd does not answer the kubelet in time
  repair: Look for an overloaded host or a hung mount.
  effects: [harmless]
  restart: A restart of {unit} also restarts containerd.
  source: kubernetes/kubernetes:pkg/kubelet/pleg/generic.go
  is_symptom: true
api-unreachable:
  match: ['(?<!127\.0\.0\.1)(?<!\[::1\]):(6443|9345): (connect: (no route|connection|network)|i/o timeout)']
  meaning: '{program} cannot reach the server at the quoted address'
  repair: If that server still exists, start it and open ports 6443 and 9345. Otherwise correct `server`.
  effects: [starts-servers]
  edits: in-part
  restart: Then restart {unit} if you have changed `server`.
  source: rancher/rke2-docs:docs/install/requirements.md
  is_symptom: true
  can_follow_from_closed_port: true
registration-refused:
  match: ['unable to register node.*(is forbidden|is invalid|unauthorized)']
  meaning: the API server refuses to register the node
  repair: Check the node's name, labels and clock.
  effects: [harmless]
  restart: Then restart {unit}, which fetches new credentials.
  source: kubernetes/kubernetes:pkg/kubelet/kubelet_node_status.go
  is_symptom: true
resource-pressure:
  match: ['eviction manager: (attempting to reclaim|must evict)']
  meaning: the node is so short of the quoted resource that the kubelet evicts pods
  repair: Free or add disk space or memory.
  effects: [harmless]
  source: kubernetes/kubernetes:pkg/kubelet/eviction/eviction_manager.go
  is_symptom: true
etcd-joins-itself:
  match: ['failed to get etcd memberlist for']
  meaning: this server cannot list etcd's members for a joining server, which is itself if `server` leads back to it
  repair: Check that this server's etcd runs. If this server is itself joining, let the load balancer send port 9345 only to servers that have started, or name a running server in `server`.
  effects: [harmless]
  edits: in-part
  restart: Then restart {unit} if you have changed `server`.
  source: rancher/rke2#5804
  is_symptom: true
static-pod-manifest:
  match: ['could not process manifest file']
  meaning: the kubelet cannot read the manifest of a static pod
  repair: Correct the settings from which RKE2 writes it. Backups and other foreign files do not belong in agent/pod-manifests.
  effects: [harmless]
  edits: in-part
  source: kubernetes/kubernetes:pkg/kubelet/config/file.go
  is_symptom: true
image-archive:
  match: ['error encountered while importing', 'failed to process image event: failed to import', 'failed to extract runtime image']
  meaning: an image archive could not be imported, which matters only if the node needs its images
  repair: Compare the archive in agent/images with its published checksum, and replace it.
  effects: [harmless]
  restart: Then restart {unit}.
  source: rancher/rke2#5944
  is_symptom: true
iptables-missing:
  match: ['"ip6?tables": executable file not found']
  meaning: iptables is not installed, and the CNI needs it for host ports
  repair: Install the package iptables or xtables-nft.
  effects: [harmless]
  source: rancher/rke2-docs:docs/known_issues.md
  is_symptom: true
cni-not-ready:
  match: ['container runtime network not ready']
  meaning: the CNI has not been set up on this node
  repair: Read the events and the log of the CNI's pod on this node. Install a CNI only if the cluster has none yet.
  effects: [changes-etcd]
  source: kubernetes/kubernetes:pkg/kubelet/kubelet.go
  is_symptom: true
  when: started
etcd-no-leader:
  match: ['sent msg(pre)?vote request']
  ended_by: 'elected leader|changed leader'
  meaning: this etcd member asks the others for votes, and has no leader
  repair: Start the other servers, and check port 2380 between them. Do not remove a member or reset the cluster while they can be brought back.
  effects: [starts-servers]
  source: etcd-io/raft:raft.go
  is_symptom: true
  can_follow_from_closed_port: true
  if_ports_are_open: etcd-peers-listen
etcd-unresponsive:
  match: ['(retrying of unary invoker.*handshake failed|reconcile with local datastore): context deadline exceeded']
  other_line: 'failed to test (data store|etcd)|local (etcd|datastore)'
  logs: [journal]
  meaning: this server's etcd does not answer RKE2 in time, because it has no quorum, hangs or has stopped
  repair: Bring back any other etcd server that is down, and check this host's disk and load. If a server is gone for good, see "An etcd member is dead for good" in docs/troubleshooting.md.
  effects: [starts-servers]
  source: rancher/rke2#11056
  is_symptom: true
  disruptive:
    steps: If an etcd process is still running here, end it with rke2-killall.sh, because a restart does not. Then start {unit}.
    effects: [runs-killall, starts]
    requires: [node-is-down, etcd-can-spare-node]
    otherwise: Leave etcd's data and members as they are.
etcd-unavailable:
  match: ['error creating (leases|storage factory)', 'unable to create storage backend', '^error: context deadline exceeded$']
  logs: [kube-apiserver]
  meaning: the API server exits because etcd does not answer
  repair: Read etcd's log in /var/log/pods on the etcd servers, and check that most of them run. The API server starts by itself once etcd answers.
  effects: [harmless]
  source: kubernetes/kubernetes:pkg/controlplane/instance.go
  is_symptom: true
leader-election-lost:
  match: ['leader ?election lost']
  meaning: '{program} exited because it could not renew its lease, usually because etcd or the API server was slow or unreachable'
  repair: Check that it reaches the API server. Then check etcd's quorum, its disk's latency and the host's load.
  effects: [harmless]
  source: kubernetes/kubernetes:cmd/kube-controller-manager/app/controllermanager.go
  is_symptom: true
  is_general: true

file-denied:
  match: ['\b(open(\(\))?|mkdir|create (directory|file)) \W?/(?!(host/?)?(proc|sys)/)\S+ (failed \(13: )?permission denied']
  logs: [cluster]
  meaning: the container may not use the quoted file
  repair: Compare the file's owner and mode with the pod's runAsUser and fsGroup.
  by_premise:
    selinux: look for a denial with `sudo ausearch -m avc -ts recent`. If there is one, install the current container-selinux and rke2-selinux, set `selinux` to true for RKE2, and run `restorecon -R` on the denied path.
    apparmor: look for AppArmor's denials with `sudo journalctl -k -g DENIED` on the node.
  effects: [harmless]
  source: rancher/rke2#308
  is_symptom: true
watched-kind-missing:
  match: ['failed to list \S+ the server could not find the requested resource']
  logs: [cluster]
  meaning: the pod watches a kind that the cluster does not serve in that version
  repair: Install the CRDs of the version that this image needs, such as those of the Gateway API for Traefik, or turn that feature off. If Kubernetes has dropped the API, upgrade the workload.
  effects: [changes-etcd]
  source: traefik/traefik#12321
  is_symptom: true
kubelet-unreachable:
  match: [':10250/(metrics|stats).*(timeout|timed out|deadline exceeded|no route|unreachable|refused)']
  logs: [cluster]
  meaning: the pod cannot reach a kubelet
  repair: Check that the quoted address is the right one for that node, and that its kubelet runs. If so, check that TCP 10250 is open from the other nodes and from the pod range.
  effects: [harmless]
  source: rancher/rke2-docs:docs/install/requirements.md
  is_symptom: true
api-service-unreachable:
  match: ['\b(10|172)\.\d+\.0\.1\]?:443\b.*(i/o timeout|timed out|deadline exceeded|no route|unreachable|refused)']
  logs: [cluster]
  meaning: the pod cannot reach the API through the Service `kubernetes`
  repair: Check that kube-proxy or its replacement works on the pod's node, that no NetworkPolicy or firewall drops the pod's traffic, and that the node reaches the Service's endpoints on port 6443. Cilium without kube-proxy needs k8sServiceHost and k8sServicePort in its values.
  effects: [changes-etcd]
  source: rancher/rke2-docs:docs/known_issues.md
  is_symptom: true
cluster-dns-unreachable:
  match: ['lookup \S+ on 10\.\d+\.0\.10:53: .*(timeout|timed out|deadline exceeded|no route|unreachable|refused)']
  logs: [cluster]
  meaning: the pod gets no answer from the cluster's DNS
  repair: If CoreDNS is Ready, check its log, NetworkPolicies, the hosts' firewalls and the pod network, which `rke2-acceptance network` tests.
  by_premise:
    tunnel: check the tunnel's UDP port between the nodes (by default 8472, 4789 with Calico, or 6081 with Geneve), and checksum offloading on its interface.
    native-routing: check that each node has a route to the other nodes' pod ranges, and that the network between them passes the pods' addresses.
  effects: [harmless]
  source: rancher/rke2-docs:docs/known_issues.md
  is_symptom: true
cni-pod-not-ready:
  match: ['cni plugin not initialized', '/var/lib/calico/nodename: no such file', '^failed(createpodsandbox|killpod): .*(subnet\.env|unable to connect to cilium|/calico/nodename)']
  logs: [cluster]
  meaning: the CNI has not been set up on the node
  cni_fault: the CNI's agent has not set up the node
  repair: Read the log of the CNI's pod on that node, or the events of its DaemonSet if there is no such pod. Install a CNI only if the cluster has none yet.
  by_premise:
    packaged-cni: the log of its Helm job shows why a DaemonSet is missing.
  effects: [changes-etcd]
  source: projectcalico/calico:cni-plugin/pkg/plugin/plugin.go
  is_symptom: true
host-port-taken:
  match: ['didn''t have free ports']
  logs: [cluster]
  meaning: another pod already has the host port that this pod needs
  repair: Find the pod with that hostPort, which is often a second ingress controller or a pod of ServiceLB, and give one of them other ports or other nodes. A Deployment with a host port needs a node for each replica.
  effects: [changes-etcd]
  source: kubernetes/kubernetes:pkg/scheduler/framework/plugins/nodeports/node_ports.go
  is_symptom: true
nodes-are-full:
  match: ['nodes are available: (?!.*volume).*(insufficient [a-z]|too many pods)']
  logs: [message]
  meaning: no suitable node has enough of the quoted resource for the pod
  repair: Bring back any node that is down or cordoned. If there is none, or it is gone for good, lower the requests of this pod or of others, or add capacity.
  effects: [changes-etcd]
  source: kubernetes/kubernetes:pkg/scheduler/framework/plugins/noderesources/fit.go
  is_symptom: true
nodes-are-cordoned:
  match: ['nodes are available: (?!.*volume).*were unschedulable']
  logs: [message]
  meaning: some nodes are cordoned, and the pod fits none of the others
  repair: Find out who cordoned them, and uncordon them when that work is done. If the pod is meant for the other nodes, correct what the message says about those.
  effects: [changes-etcd]
  source: kubernetes/kubernetes:pkg/scheduler/framework/plugins/nodeunschedulable/node_unschedulable.go
  is_symptom: true
pod-placement-rules:
  match: ['nodes are available: (?!.*volume).*(pods? (anti-)?affinity rules|topology spread constraints)']
  logs: [message]
  meaning: the pod's rules about other pods leave no node for it
  repair: Bring back any node that is down. If there is none, or it is gone for good, add a node, lower the number of replicas, or relax the quoted rule.
  effects: [changes-etcd]
  source: kubernetes/kubernetes:pkg/scheduler/framework/plugins/interpodaffinity/filtering.go
  is_symptom: true
node-selector-unmatched:
  match: ['nodes are available: (?!.*volume).*didn''t match pod''s node affinity']
  logs: [message]
  meaning: no usable node matches the pod's node selector or affinity
  repair: Compare the pod's `nodeSelector` and affinity with the nodes' labels. Correct the workload at its source, or label or join the nodes that it is meant for. Do not give servers the workers' label.
  effects: [changes-etcd]
  source: kubernetes/kubernetes:pkg/scheduler/framework/plugins/nodeaffinity/node_affinity.go
  is_symptom: true
