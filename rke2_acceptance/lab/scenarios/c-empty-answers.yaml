# A check of "all nodes" must not pass on an empty list.
name: the API lists no nodes and no pods, and exits 0
expect: {C.4: FAIL, C.7: FAIL, C.8: UNKNOWN}
phase: c
replies:
  - host: rke-cp01
    command: 'kubectl .* get (nodes|pods)'
    stdout: |
      {
          "apiVersion": "v1",
          "items": [],
          "kind": "List",
          "metadata": {
              "resourceVersion": ""
          }
      }
