# Known causes: cloud controllers and Rancher.
# __init__.py describes the format.

default_logs: [cluster]

cloud-provider-changed:
  match: ['(unable to find vm|error while looking for vm).*rke2://']
  meaning: the Node has the provider ID of RKE2's own cloud controller, which the present one does not know
  repair: A Node's provider ID cannot change, and this controller removes Nodes that it cannot find. Return to the earlier cloud provider, or add new nodes that have this one from their first start.
  effects: [changes-etcd, starts]
  source: SUSE KB 000021870
cloud-node-deleted:
  match: ['does not exist in the cloud provider']
  meaning: the cloud controller has removed the Node, because it found no machine with its provider ID
  repair: If the machine exists, check the controller's account and location, and whether the cloud provider was changed after the node joined. Once that is corrected, a restart of RKE2 registers an agent again.
  effects: [stops]
  source: SUSE KB 000021870
vsphere-login:
  match: ['cannot complete login due to']
  meaning: vCenter rejects the user name or the password
  repair: Correct the account in the values or the Secrets of both rancher-vsphere-cpi and rancher-vsphere-csi, and check that it is not locked.
  effects: [changes-etcd]
  source: kubernetes-sigs/cluster-api-provider-vsphere#1473
vsphere-permission:
  match: ['serverfaultcode: nopermission']
  meaning: the vSphere account lacks a privilege
  repair: Give it the privileges that the driver documents. Volumes need Cns.Searchable on the vCenter and on the datastore.
  effects: [harmless]
  source: SUSE KB 000021286
vsphere-disk-uuid:
  match: ['disk: [0-9a-f]{32} not attached to node']
  meaning: the node does not find the attached vSphere disk by its UUID
  repair: Check that the virtual machine has the advanced setting disk.EnableUUID=TRUE, and add it to the template. It takes effect at the next power-on, so plan that as maintenance of one node at a time.
  effects: [stops]
  source: kubernetes/kubernetes#38068
cloud-machine-not-found:
  match: ['no vm found', 'from cloud provider: instance not found']
  meaning: the cloud controller cannot find the node's machine, so it does not initialize the node
  repair: 'Check the controller''s datacenter or region, and that the node has the name that the cloud knows: the host name that VMware Tools reports, or the private DNS name on AWS. Do not remove the taint by hand.'
  effects: [harmless]
  source: SUSE KB 000022013
aws-cluster-tag:
  match: ['tag "kubernetescluster" nor']
  meaning: the AWS instances lack the tag that names their cluster
  repair: Tag the instances, their subnets and one security group with kubernetes.io/cluster/NAME.
  effects: [harmless]
  source: kubernetes/cloud-provider-aws:pkg/providers/v1/tags.go
rancher-name-unknown:
  match: ['/ping is not accessible.*(resolve host|resolving timed out)']
  meaning: Rancher's agent cannot resolve Rancher's name
  repair: Check that CoreDNS works and can resolve Rancher's name, since pods do not see the node's /etc/hosts. If the name is only in that file, add it to your DNS or to a `hosts` block in CoreDNS's values.
  effects: [changes-etcd]
  source: rancher/rancher#28763
rancher-unreachable:
  match: ['/ping is not accessible']
  meaning: the request of Rancher's agent to Rancher fails, for the reason in the quoted parentheses
  repair: Check that Rancher runs at the quoted address, and that the firewall, its load balancer and any proxy let pods reach it.
  effects: [harmless]
  source: rancher/rancher#28763
  is_wrapper: true
rancher-strict-ca:
  match: ['strict ca verification is enabled but']
  meaning: Rancher's `agent-tls-mode` is strict, and Rancher gives its agent no CA
  repair: If a public CA has signed Rancher's certificate, set `agent-tls-mode` to system-store in Rancher's global settings. Otherwise give Rancher the CA, with `privateCA` and the Secret tls-ca. Then apply the cluster's registration manifest again.
  effects: [changes-etcd]
  source: harvester/docs#764
rancher-ca:
  match: ['does not match given --ca-checksum']
  meaning: Rancher's CA is not the one with which its agent was registered
  repair: Check Rancher's setting `cacerts`. If the CA was changed on purpose, update the agent's CATTLE_CA_CHECKSUM.
  effects: [changes-etcd]
  source: rancher/rancher:package/run.sh
