# Prometheus alert rules for the metrics of `rke2-acceptance health --prometheus=FILE`.
# The durations assume a run every 15 minutes.
groups:
  - name: rke2-health
    rules:
      - alert: RKE2HealthNoRecentRun
        expr: time() - rke2_health_last_run_timestamp_seconds > 3600
        labels: {severity: critical}
        annotations:
          summary: "No health run of {{ $labels.cluster }} has ended in the last hour."
      # The second part notices one cluster whose metrics have disappeared while others remain.
      - alert: RKE2HealthMetricsMissing
        expr: >-
          absent(rke2_health_last_run_timestamp_seconds)
          or (max by (cluster) (max_over_time(rke2_health_exit_code[1d]))
          and max by (cluster) (max_over_time(rke2_health_run_completed[1d])) == 1
          unless on (cluster) rke2_health_exit_code)
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus no longer receives the metrics of the health runs."
      - alert: RKE2HealthRunIncomplete
        expr: rke2_health_run_completed == 0
        for: 20m
        labels: {severity: critical}
        annotations:
          summary: "Health runs of {{ $labels.cluster }} are refused or do not complete."
      - alert: RKE2HealthFailure
        expr: rke2_health_finding{level="FAIL", notify="true"}
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }} has the failure {{ $labels.code }} {{ $labels.subject }}"
      - alert: RKE2HealthWarning
        expr: rke2_health_finding{level="WARN", notify="true"}
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }} has the warning {{ $labels.code }} {{ $labels.subject }}"
      - alert: RKE2HealthChecksCannotRun
        expr: count by (cluster) (rke2_health_check_status == 3)
        for: 20m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} health checks of {{ $labels.cluster }} cannot run."
      - alert: RKE2HealthWebhookFailing
        expr: rke2_health_webhook_failed == 1
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: "Notifications about {{ $labels.cluster }} are not being delivered."
