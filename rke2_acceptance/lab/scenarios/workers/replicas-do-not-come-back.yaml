name: the evicted pods are recreated but cannot pull their image
phase: w
expect: {W-1: FAIL}
faults:
  - emptydir-pod: {node: rke-platform01, name: web}
  - image-pull-fails: {image: nginx}
  - limit: {name: replicas_back, value: 1}
