name: the pod that would write has no image; that proves nothing about the volume
phase: f
expect: {F2.b: UNKNOWN}
faults:
  - image-pull-fails: {image: nginx}
  - limit: {name: pod_ready, value: 2}
