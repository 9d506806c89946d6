# The operator accepts a small disk. That must not accept another node's disk that cannot be read.
cluster: ha
then: ["upgrade before --to=v1.36.4+rke2r1 --accept='before.disk: agent-1 has a small disk'"]
with:
  replies:
    - {host: agent-1, command: 'df -B1 --output=avail /', stdout: "Avail\n2500000000\n"}
    - {host: server-2, command: 'df -B1 --output=avail /', stderr: "df: /var/lib/rancher/rke2: Input/output error\n", rc: 1}
stops: {before.disk: UNKNOWN}
says: [Input/output error]
