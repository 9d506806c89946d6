name: the connection drops after keepalived was stopped, and again after it was started
expect: {}
faults:
  - link-cut-after: {command: 'systemctl (stop|start) keepalived', times: 2}
