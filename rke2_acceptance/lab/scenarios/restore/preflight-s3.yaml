name: cp01's config.yaml sends snapshots to S3
expect: {P4: ATTESTED, F6-3: FAIL}
faults:
  - config-drop-in: {node: rke-cp01, text: "etcd-s3: true"}
