# Taken from a published report. The failure mark in the first test belongs to a retried step.
name: the CLI's own failure report; every agent warning counts
expect: {D2.status: FAIL, D2.connectivity: FAIL}
phase: d2
faults:
  - agent-ails: {node: rke-cp02, state: Warning}
replies:
  - host: wetopi-ops01
    command: 'connectivity test'
    rc: 1
    stdout: "🏃[cilium-test-1] Running 115 tests ...\r\n[=] [cilium-test-1] Test [no-policies] [1/115]\r\n  \e[31m❌ command failed, retrying (1/3)\e[0m\r\n📋 Test Report [cilium-test-1]\r\n\e[31m❌ 2/75 tests failed (4/600 actions), 40 tests skipped, 1 scenarios skipped:\e[0m\r\nTest [to-fqdns]:\r\n  🟥 to-fqdns/pod-to-world:http-0: a -> b\r\nTest [health]:\r\n  🟥 health/cilium-health:cilium-health-0\r\n"
    stderr: "Error: connectivity test failed: [cilium-test-1] 2 tests failed\n"
