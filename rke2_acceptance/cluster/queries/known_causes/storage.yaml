# Known causes: volumes, and the storage of etcd's snapshots.
# __init__.py describes the format.

default_logs: [cluster]

multipath:
  match: ['/dev/longhorn/\S+ already mounted or mount point busy']
  meaning: something on the node, usually multipathd, holds the Longhorn volume's device
  repair: Check with `multipath -ll`. Exclude Longhorn's devices in the blacklist of /etc/multipath.conf, and restart multipathd. Do not format the volume.
  effects: [stops]
  source: longhorn/website:content/kb/troubleshooting-volume-with-multipath.md
file-system-damaged:
  match: ['''fsck'' found errors on device']
  meaning: the volume's file system is damaged, and the automatic check cannot repair it
  repair: Take a snapshot or a backup of the volume first. Then follow the storage driver's procedure for running fsck on its device while it is mounted nowhere. Do not format the volume.
  effects: [changes-etcd]
  source: longhorn/longhorn#2779
local-path-denied:
  match: ['(create directory|mkdir) \S*/local-path-provisioner\S* permission denied']
  meaning: the helper pod may not write to the provisioner's directory
  repair: Check that directory's owner and mode on the node.
  by_premise:
    selinux: give the provisioner's directory on the node the type container_file_t with `semanage fcontext` and `restorecon -R`.
  effects: [harmless]
  source: rancher/rke2-selinux#28
local-path-helper:
  match: ['failed to create volume \S+ create process timeout']
  meaning: the helper pod of the local-path provisioner does not create the volume's directory
  repair: Read the log and the events of the pod helper-pod-create in the provisioner's namespace, which exists only during an attempt. Without a registry, provide the helper's image.
  by_premise:
    selinux: give the provisioner's directory on the node the type container_file_t with `semanage fcontext` and `restorecon -R`.
  effects: [harmless]
  source: rancher/rke2-selinux#28
  is_symptom: true
mount-helper:
  match: ['need a /sbin/mount\.']
  meaning: the node lacks the client for this network file system
  repair: Install nfs-common, nfs-utils or nfs-client on every node, or cifs-utils for SMB.
  effects: [harmless]
  source: util-linux/util-linux:libmount/src/context_mount.c
volume-program-missing:
  match: ['mountvolume\.\w+ failed.*rpc error.*executable file not found', 'format of disk .*executable file not found']
  meaning: the storage driver cannot find a program that it needs for this volume, usually the mkfs of its file system
  repair: Look for the program in the log of the driver's pod on that node. Use an image of the driver that has it, or a StorageClass whose file system and mounter the image supports.
  effects: [changes-etcd, stops]
  source: ceph/ceph-csi#87
file-system-rejected:
  match: ['wrong fs type, bad option, bad superblock on /dev/', 'mount failed: .*unknown filesystem type']
  meaning: the node's kernel refuses the volume's file system, because it does not support its type, a feature or a mount option, or because the file system is damaged
  repair: Read `dmesg` on the pod's node, which gives the reason. If it names unknown features, format new volumes without them, or use a kernel that has them. Also check the volume's fsType and mountOptions. Do not format a volume that has data.
  effects: [changes-etcd]
  source: ceph/ceph-csi#966
iscsi-missing:
  match: ['make sure you have iscsiadm']
  meaning: Longhorn cannot use iSCSI on the node
  repair: Install open-iscsi or iscsi-initiator-utils on every node, and enable iscsid.
  effects: [starts]
  source: longhorn/longhorn-manager:app/daemon.go
csi-driver-unregistered:
  match: ['not found in the list of registered csi drivers']
  meaning: the CSI driver has not registered with this node's kubelet
  repair: Check that the driver's DaemonSet has a Ready pod on that node, and that it uses the kubelet's root directory, which is /var/lib/kubelet by default.
  effects: [changes-etcd]
  source: kubernetes/kubernetes:pkg/volume/csi/csi_client.go
  is_symptom: true
volume-attached-elsewhere:
  match: ['multi-attach error']
  meaning: the volume is still attached to another node
  repair: Find the pod that uses it there. A Deployment with such a volume needs the strategy Recreate. If that node is down, bring it back. If it is gone for good, power the machine off first, and only then give its Node the taint `node.kubernetes.io/out-of-service=nodeshutdown:NoExecute`, which releases its volumes. Do not force a detach while it may still write.
  effects: [changes-etcd, starts]
  source: kubernetes/kubernetes:pkg/controller/volume/attachdetach/reconciler/reconciler.go
  is_symptom: true
volume-not-released:
  meaning: the volume is still attached to a node on which no pod uses it
  repair: Find out on that node why the volume is not unmounted and detached. Read the logs of its kubelet and of the driver's plugin, and look for a mount or a process that still uses the device. Do not force a detach while that node may still write.
  effects: [harmless]
  source: ceph/ceph-csi#3873
no-storage-class:
  match: ['no storage class is set']
  meaning: the claim names no StorageClass, and no volume fits it
  repair: Create the claim with a `storageClassName` that `kubectl get storageclasses` lists, or make one class the default. If there is none, install a storage provisioner, because RKE2 comes without one.
  effects: [changes-etcd]
  source: kubernetes/kubernetes:pkg/controller/volume/persistentvolume/pv_controller.go

snapshot-list-too-large:
  match: ['etcd-snapshots" is invalid.*too long']
  logs: [journal, cluster]
  meaning: the list of snapshots no longer fits into its ConfigMap
  repair: Upgrade to at least v1.25.15, v1.26.10, v1.27.7 or v1.28.3. Until then, copy the snapshots elsewhere and lower `etcd-snapshot-retention`. Then save the ConfigMap rke2-etcd-snapshots, and empty its `data`.
  effects: [changes-etcd, stops]
  edits: in-part
  source: SUSE KB 000021272
s3-certificate:
  match: ['(initialize s3 client|existence of bucket|snapshot.* to s3).*x509: ']
  logs: [journal, cluster]
  meaning: RKE2 does not accept the S3 endpoint's certificate
  repair: Name its CA in `etcd-s3-endpoint-ca`, and use a name that the certificate has in `etcd-s3-endpoint`.
  effects: [harmless]
  edits: server-setting
  source: k3s-io/k3s:pkg/etcd/s3/s3.go
s3-denied:
  match: ['(initialize s3 client|existence of bucket|snapshot.* to s3).*(access denied|failed to get credentials|does not exist in our records|signature we calculated)']
  logs: [journal, cluster]
  meaning: S3 does not accept RKE2's credentials for this bucket
  repair: Check `etcd-s3-access-key` and `etcd-s3-secret-key`, or the Secret or IAM role that replaces them. The bucket's policy must let that account list, read and write.
  effects: [harmless]
  restart: Restart RKE2 on one server at a time if you have changed its settings, or if it has kept the expired credentials of an IAM role.
  source: rancher/rke2#8119
s3-secret:
  match: ['(failed to get config|ignoring s3 configuration) from etcd-s3-config-secret']
  logs: [journal, cluster]
  meaning: RKE2 does not use the Secret with the S3 settings
  repair: Create the Secret in kube-system. RKE2 ignores it if the server has any S3 setting besides `etcd-s3` and `etcd-s3-config-secret`.
  effects: [changes-etcd]
  source: k3s-io/k3s:pkg/etcd/s3/s3.go
s3-endpoint:
  match: ['initialize s3 client', 'failed to test for existence of bucket']
  logs: [journal, cluster]
  meaning: RKE2 cannot reach or find the bucket
  repair: Check `etcd-s3-endpoint`, which is a host and a port without a scheme, and the bucket, its region, `etcd-s3-bucket-lookup-type` and the proxy. A plain HTTP endpoint needs `etcd-s3-insecure`.
  effects: [harmless]
  edits: in-part
  source: k3s-io/k3s:pkg/etcd/s3/s3.go
  is_wrapper: true
  inner_error: ['bucket.* (does not exist|name|is not valid)|endpoint|region|moved permanently']
