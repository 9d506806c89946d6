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
  meaning: The check has more findings than it can list, so it only counts the rest.
  limit: A check lists at most 50 findings of each severity.
  repair: Repair the listed findings, which often share a cause with the others.
  effects: [harmless]

tenants:
  policy: []
  meaning: >-
    Workloads outside `health.platform_namespaces` have problems, which are summarized in one
    warning.
  limit: There is no threshold, and it only warns.
  repair: >-
    Tell the namespace owners. To make such problems fail the check, add the namespaces to
    `health.platform_namespaces`.
  effects: [harmless]

left-out:
  policy: []
  meaning: >-
    A check failed in an earlier run, and the component that it checks, such as Argo CD, has since
    been removed.
  limit: Only the first run after the removal fails.
  repair: Restore the component. If it was removed on purpose, re-run the checks.
  effects: [starts, changes-etcd]
