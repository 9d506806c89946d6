# Reported on GitHub as plone/plone-backend#47: a wget without timeout support crashes or rejects
# the option, which satisfies "wget MUST fail".
name: an image cannot be pulled, creating a pod is forbidden, and commands in pods misbehave
phase: d2
expect: {D2.dns: UNKNOWN, D2.dns-utils: UNKNOWN, D2.sched: UNKNOWN, D2.netpol: UNKNOWN}
faults:
  - image-pull-fails: {image: jessie-dnsutils}
  - api-forbids: {request: 'POST /api/v1/namespaces/rke2-acceptance-sched-.*/pods'}
replies:
  - pod: rke2-acceptance-dns-utils-*/dns-utils-*
    command: '^nslookup '
    stderr: |
      Segmentation fault
    rc: 139
  # "wget MUST fail" would also be satisfied by a wget that does not know its option.
  - pod: rke2-acceptance-netpol-*/probe-*
    command: '^wget '
    stdout: |
      <html>
    times: 1
  - pod: rke2-acceptance-netpol-*/probe-*
    command: '^wget '
    stderr: |
      wget: unrecognized option '--timeout=1'
      BusyBox v1.35.0 (Debian 1:1.35.0-4+b3) multi-call binary.

      Usage: wget [-cqS] [--spider] [-O FILE] [-o LOGFILE]
    rc: 1
