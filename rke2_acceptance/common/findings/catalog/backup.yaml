# The findings of `backup verify`.

backup.file:
  policy: []
  meaning: The file cannot be read, is not a snapshot, is truncated, or does not match its hash.
  limit: >-
    The maximum size of a snapshot is 32 GiB. A compressed snapshot may expand to 128 MiB or to 200
    times its size, whichever is larger.
  repair: Copy the snapshot again, or verify another one.
  effects: [harmless]

backup.database:
  policy: []
  meaning: The file was copied correctly, but the database in it is corrupt or holds no cluster.
  repair: Check the disk of this snapshot's server, and verify a snapshot of another server.
  effects: [harmless]

backup.alarms:
  policy: []
  meaning: The snapshot holds an etcd alarm, which survives a restore and blocks all writes.
  repair: Use a snapshot from before the alarm, or clear the alarm and take a new one.
  effects: [changes-etcd]

backup.bootstrap:
  policy: []
  meaning: The snapshot's CAs and keys are missing, or the saved token does not decrypt them.
  repair: Use the server token that the cluster had when the snapshot was taken.
  effects: [harmless]

backup.cas:
  policy: []
  meaning: >-
    A CA in the snapshot is missing, has expired or does not match its key. A token with the hash of
    a different CA only causes a warning.
  repair: Verify another snapshot, and check the CAs on the servers.
  effects: [harmless]

backup.encryption:
  policy: []
  meaning: >-
    A Secret cannot be read with the keys in the snapshot, so the restored API server would not
    become ready. If the Secret's key is in a KMS or in a custom encryption configuration, the
    result is UNKNOWN.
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
  meaning: The snapshot's `kube-system` UID or CA does not match this cluster.
  repair: Find a snapshot of this cluster. After a CA rotation, take a new snapshot.
  effects: [changes-etcd]

backup.losses:
  policy: []
  meaning: The running cluster's objects cannot be listed, so what a restore would lose is unknown.
  repair: Repair the API, or assume that everything written since the snapshot would be lost.
  effects: [harmless]
