# Known causes: the volumes of Ceph's RBD driver.
# __init__.py describes the format.

default_logs: [cluster]

# Ceph refuses.
ceph-login-refused:
  match: ['rados: ret=-13\b', 'connecting failed: rados: ret=-1\b', 'rbd: map failed: \(13\)']
  meaning: Ceph refuses the driver's login, usually because of the user's name, its key or its caps for the monitors
  repair: Ask Ceph's administrator for that user's key and caps, and compare them with the driver's Secret. The userID must have no `client.` prefix and no final newline. Recreate the Secret only if they differ, and never commit the key.
  effects: [changes-etcd]
  source: ceph/ceph-csi:internal/util/conn_pool.go
ceph-not-permitted:
  match: ['(rados|rbd): ret=-1\b', 'rbd: ret=-13\b', 'rbd: map failed: \(1\)']
  meaning: Ceph does not permit this operation, usually because of the user's caps for the pool or its RADOS namespace
  repair: Have Ceph's administrator check the user's caps. It needs `profile rbd` for mon, and `profile rbd pool=POOL` for osd and mgr, for a data pool too. If the caps name a namespace, set the same `radosNamespace` in the driver's csiConfig.
  effects: [changes-etcd]
  source: ceph/ceph-csi#4388
ceph-full:
  match: ['(rados|rbd): ret=-(28|122)\b']
  meaning: the Ceph pool is full or has reached its quota
  repair: Have Ceph's administrator read `ceph health detail` and `ceph df detail`, and add space or raise the quota.
  effects: [harmless]
  source: ceph/ceph-csi:internal/rbd/rbd_util.go
ceph-image-in-use:
  match: ['rbd (image )?\S+ is still being used']
  meaning: another client still has the RBD image open, usually the node on which the pod ran before
  repair: Have Ceph's administrator find that client with `rbd status POOL/IMAGE`. If its node is down, bring it back. If it is gone for good, power the machine off first, and only then give its Node the taint `node.kubernetes.io/out-of-service=nodeshutdown:NoExecute`, which releases its volumes. Do not force the image free while that client may still write.
  effects: [changes-etcd, starts]
  source: ceph/ceph-csi:internal/rbd/rbd_attach.go

# A parameter is invalid.
ceph-cluster-id:
  match: ['failed to fetch monitor list|(missing|error fetching) configuration for cluster id|clusterid must be set']
  meaning: the driver's configuration has no monitors for the StorageClass's clusterID
  repair: Use the same clusterID in the StorageClass and in the chart's csiConfig, and list the monitors there. Check that the ConfigMap ceph-csi-config has that entry, as valid JSON.
  effects: [changes-etcd]
  source: ceph/ceph-csi:internal/util/csiconfig.go
ceph-pool-missing:
  match: ['not found in ceph cluster', 'pool not found.*rados: ret=']
  meaning: Ceph has no pool with the name that the StorageClass gives
  repair: Ask Ceph's administrator for the pool's name, which `ceph osd pool ls` shows. Correct the class's `pool`, or have the pool created and initialized.
  effects: [changes-etcd]
  source: rook/rook#7362
ceph-invalid-features:
  match: ['desc = (invalid feature\b|feature \S+ requires \S+ (to be set|for mounter))']
  meaning: the driver rejects the StorageClass's imageFeatures
  repair: Set `imageFeatures` to `layering`, or to a list of features that the driver supports, with those that they depend on. A class has to be created again to change its parameters.
  effects: [changes-etcd]
  source: ceph/ceph-csi#1937
ceph-not-supported:
  match: ['(?<!connecting failed: )(rados|rbd): ret=-95\b']
  meaning: Ceph does not support the operation, and the error number does not say why
  repair: Ask Ceph's administrator for `ceph osd pool ls detail` and `ceph versions`. The class's `pool` must be replicated. An erasure-coded pool can only be its `dataPool`, with overwrites allowed. A class has to be created again to change its parameters.
  effects: [changes-etcd]
  source: rook/rook#7188
ceph-secret-incomplete:
  match: ['provided secret is empty|missing (id|key) field \S+ in secrets|stage secrets cannot be nil']
  meaning: the Ceph driver gets no Secret for this operation, or one without userID and userKey
  repair: Check that the StorageClass names the Secret and its namespace for provisioner, node-stage and controller-expand, and that the Secret has both fields. An existing volume keeps the references with which it was created.
  effects: [changes-etcd]
  source: ceph/ceph-csi:internal/util/credentials.go
ceph-connection-settings:
  match: ['connecting failed: rados: ret=-(2|5|22)\b']
  meaning: the driver cannot set up its connection to Ceph, and the error number does not say why
  repair: Check that each monitor in csiConfig is an address or a name that resolves, and that the key in the Secret is whole and was encoded in base64 exactly once. A key of the type aes256k needs a driver whose Ceph libraries know that type.
  effects: [changes-etcd]
  source: ceph/ceph-csi:internal/util/conn_pool.go

# Ceph does not answer.
ceph-unreachable:
  match: ['(rados|rbd): ret=-(101|110|113)\b', 'exit status (101|110|113)\) occurred while running rbd', 'rbd: map failed: \((101|110|113)\)']
  meaning: the node gets no answer from Ceph's monitors or OSDs
  repair: Check that the node reaches the monitors on ports 3300 and 6789, and every OSD host on ports 6800 to 7300, including the return route and the MTU. Ask Ceph's administrator whether Ceph is healthy. If only mapping fails, the libceph lines of `dmesg` on the node give the reason.
  effects: [harmless]
  source: ceph/ceph-csi:internal/rbd/rbd_attach.go

# The line is no error. `ceph_steps.py` tries it only on the last line of a call that hangs.
ceph-manager-silent:
  match: ['rbd: adding task to (remove|flatten) image']
  logs: []
  meaning: the driver waits for Ceph's manager (mgr), which does not answer or cannot be reached
  repair: Have Ceph's administrator check with `ceph mgr stat` that a manager is active. Check that the nodes and the provisioner's pods reach the host of every manager on ports 6800 to 7300, including the return route. The driver goes on by itself once the manager answers.
  effects: [harmless]
  source: ceph/ceph-csi:internal/rbd/rbd_util.go

# The node cannot map the image.
ceph-kernel-module:
  match: ['failed to load rbd kernel module|module rbd not found|could not insert .rbd\b']
  meaning: the driver cannot load the kernel's rbd module on the node
  repair: Run `modprobe rbd` on the node itself. If that works, list the module in /etc/modules-load.d. If the module is missing, or the kernel rejects its signature, install your distribution's modules for the running kernel.
  effects: [harmless]
  source: ceph/ceph-csi:internal/rbd/rbd_util.go
ceph-image-features:
  match: ['rbd image feature set mismatch|unsupported krbd feature']
  meaning: the node's kernel does not support a feature of the RBD image
  repair: Use only `layering` in the StorageClass's imageFeatures. The class has to be created again for that, and it applies only to new volumes.
  effects: [changes-etcd]
  source: ceph/ceph-csi:internal/rbd/nodeserver.go
ceph-device-missing:
  match: ['mapping succeeded but \S+ is not accessible']
  meaning: the kernel has mapped the RBD image, but its device does not appear in the node plugin's /dev
  repair: Check that the node plugin mounts the host's /dev. If the node is itself a container, such as one of LXC, new devices do not appear in it, so use a virtual machine.
  effects: [changes-etcd]
  source: ceph/ceph-csi#4050
ceph-messenger-mode:
  match: ['possible ms_mode mismatch']
  meaning: none of the monitors' addresses is for the protocol that the map option ms_mode selects
  repair: 'Ask Ceph''s administrator which protocol the monitors offer. Port 3300 needs `mapOptions: ms_mode=prefer-crc` in the StorageClass, or `ms_mode=secure` if Ceph requires encryption. Port 6789 needs `ms_mode=legacy`. Either list the matching port in csiConfig, or create the class again, which affects only new volumes.'
  effects: [changes-etcd]
  source: ceph/ceph:src/krbd.cc
ceph-key-not-loaded:
  match: ['libceph: secret too big']
  meaning: the node's kernel does not accept a Ceph key of this length, such as one of the type aes256k
  repair: Ask Ceph's administrator for the key's type. If it is aes256k, ask for a key of the type aes and put that into the driver's Secret, or use a kernel that supports aes256k.
  effects: [changes-etcd]
  source: siderolabs/talos#14385
ceph-protocol-features:
  match: ['libceph: .*(feature set mismatch|missing required protocol features)']
  meaning: Ceph requires a protocol feature that the node's kernel does not have
  repair: Give Ceph's administrator the quoted line, and ask which kernel version Ceph's clients need. Another kernel takes effect at the next boot, so plan that as maintenance of one node at a time.
  effects: [stops]
  source: torvalds/linux:net/ceph/messenger_v1.c
ceph-map-failed:
  match: ['rbd: map failed']
  meaning: the node cannot map the RBD image, and the error number alone does not say why
  repair: Look for the reason in rbd's own output in that error, and in the libceph and rbd lines of `dmesg` on the pod's node.
  effects: [harmless]
  source: ceph/ceph-csi#2397

# Every CSI driver has these errors. They belong to no log, and `ceph_steps.py` tries them only for
# a volume of the RBD driver.
ceph-secret-unreadable:
  match: ['error getting secret|failed to (get|load|find the) secret']
  logs: []
  meaning: the Secret that the StorageClass names for the Ceph driver does not exist or may not be read
  repair: Create the Secret under the quoted name and namespace, or correct the class. An existing volume keeps the references with which it was created. If the error says forbidden, restore the chart's RBAC rules.
  effects: [changes-etcd]
  source: kubernetes-csi/external-provisioner:pkg/controller/controller.go
ceph-invalid-parameter:
  match: ['code = invalidargument']
  logs: []
  meaning: the driver rejects a parameter of the StorageClass or of the claim
  repair: Correct what the error names. A class has to be created again to change its parameters.
  effects: [changes-etcd]
  source: ceph/ceph-csi:internal/rbd/controllerserver.go
ceph-hang:
  match: ['code = deadlineexceeded', 'an operation with the given volume id \S+ already exists']
  logs: []
  meaning: the driver's call hangs, usually because it cannot reach an OSD or a monitor, or because the pool is not active
  repair: Check that the nodes and the provisioner's pods reach the monitors, and every OSD host on ports 6800 to 7300, including the return route and the MTU. Have Ceph's administrator check `ceph health detail` for inactive or full pools, and that the pool was initialized with `rbd pool init`.
  effects: [harmless]
  source: ceph/ceph-csi#4009
