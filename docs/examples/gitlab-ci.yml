# A GitLab job that runs the health checks in a scheduled pipeline.
# Keep your inventory in the repository as inventories/default.yaml. The runner needs Python 3.15,
# git, and the SSH key and known_hosts that the inventory names.
# Set RKE2_ACCEPTANCE_URL to the suite's git URL, and RKE2_WEBHOOK_URL as a masked variable.
# GitLab may evict the cache, so archive reports/ if you need the apply log as a record.

health:
  rules:
    - if: $CI_PIPELINE_SOURCE == "schedule"
  resource_group: rke2-health
  cache:
    key: rke2-health
    paths: [reports/]
    when: always
  before_script:
    - python3 -m venv .venv
    - .venv/bin/pip install "git+$RKE2_ACCEPTANCE_URL"
  script:
    - .venv/bin/rke2-acceptance health --scheduled --reports=reports --format=json > health.json
  artifacts:
    paths: [health.json]
    when: always
