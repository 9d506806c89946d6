name: kubectl cannot read its own template, and prints the Secret as a debugging aid
phase: g
expect: {"0.8": UNKNOWN, F2.enc-i: UNKNOWN, F2.enc-ii: UNKNOWN, G.3: UNKNOWN, G.4: UNKNOWN}
replies:
  - host: rke-cp01
    command: 'get secret (rke2-acceptance|csi-rbd|repo-infra)'
    rc: 1
    stderr: |
      error: error executing jsonpath "{.metadata.uid}": Error executing template: uid is not found. Printing more information for debugging the template:
      	template was:
      		{.metadata.uid}
      	object given to jsonpath engine was:
      		map[string]interface {}{"apiVersion":"v1", "data":map[string]interface {}{"userKey":"aHVudGVyMg==", "url":"hunter2"}, "kind":"Secret"}
