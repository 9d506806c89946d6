# The findings of `backup verify`.

backup.file:
  policy: []
  meaning: The file cannot be read, is not a snapshot, is truncated, or does not match its hash.
  limit: >-
    A snapshot may have 32 GiB. An archive may unpack to 128 MiB, or to 200 times its size if that
    is more.
  repair: Copy the snapshot again, or verify another one.
  effects: [harmless]

backup.database:
  policy: []
  meaning: The copy is exact, but the database in it is corrupt or holds no cluster.
  repair: Verify a snapshot of another server, and check the disk of the one that saved this one.
  effects: [harmless]

backup.alarms:
  policy: []
  meaning: The snapshot holds an etcd alarm, which survives a restore and blocks all writes.
  repair: Use a snapshot from before the alarm, or clear the alarm and take a new one.
  effects: [changes-etcd]

backup.bootstrap:
  policy: []
  meaning: The saved token does not decrypt the snapshot's CAs and keys, or they are missing.
  repair: Use the server token that the cluster had when the snapshot was taken.
  effects: [harmless]

backup.cas:
  policy: []
  meaning: >-
    A CA in the snapshot is missing, has expired or does not match its key. If the token names
    another CA, that is only a warning.
  repair: Verify another snapshot, and check the CAs on the servers.
  effects: [harmless]

backup.encryption:
  policy: []
  meaning: >-
    A Secret cannot be read with the keys in the snapshot, so the restored API server would not
    become ready. If its key is in a KMS or in your own configuration, the result is UNKNOWN.
  repair: >-
    Use a snapshot that was not taken during a key rotation, and back up external keys separately.
  effects: [harmless]

backup.newest:
  policy: []
  meaning: No server has a snapshot, or a server's snapshots cannot be listed.
  repair: Take a snapshot, make the server reachable, or name the file to verify.
  effects: [changes-etcd]

backup.identity:
  policy: []
  meaning: The snapshot has another `kube-system` UID or another CA than this cluster.
  repair: Find a snapshot of this cluster. After a rotation of the CA, take a new one.
  effects: [changes-etcd]

backup.losses:
  policy: []
  meaning: The running cluster's objects cannot be listed, so what a restore would lose is unknown.
  repair: Repair the API, or assume that everything written since the snapshot would be lost.
  effects: [harmless]
