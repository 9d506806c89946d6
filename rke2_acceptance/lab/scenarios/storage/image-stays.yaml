name: the image stays in the pool, because Ceph does not permit its deletion
phase: f
expect: {F2.d: FAIL}
faults:
  - images-stay
  - limit: {name: trial_removal, value: 2}
replies:
  - request: '^GET /api/v1/namespaces/default/events.*PersistentVolume'
    status: 200
    body: |
      {"kind": "EventList", "metadata": {}, "items": [{"type": "Warning", "reason": "VolumeFailedDelete",
      "message": "rpc error: code = Internal desc = rbd: ret=-1, Operation not permitted"}]}
