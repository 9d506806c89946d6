# The kinds of findings that any health check can report.

unknown:
  policy: []
  meaning: A part of the check could not run, so nothing is known about it. This is never a pass.
  limit: >-
    There is no threshold: the result is UNKNOWN.
  repair: >-
    Repair the login, host or service that the failed request needs. The report has the request
    and its result.
  effects: [harmless]

more:
  policy: []
  meaning: The check has further findings of the same level, which are only counted.
  limit: A check lists 50 findings of each level.
  repair: Repair the listed findings, which often share a cause with the others.
  effects: [harmless]

tenants:
  policy: []
  meaning: >-
    Workloads outside `health.platform_namespaces` have problems, which are summarized in one
    warning.
  limit: There is no threshold, and it only warns.
  repair: >-
    Tell the owners of these namespaces. To make their problems fail, add the namespaces to
    `health.platform_namespaces`.
  effects: [harmless]

left-out:
  policy: []
  meaning: A check failed in an earlier run, and the part that it checks has since been removed.
  limit: Only the first run without the part fails.
  repair: Restore the part, or run the checks again if it was removed on purpose.
  effects: [starts, changes-etcd]
