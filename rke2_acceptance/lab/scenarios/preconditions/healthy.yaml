name: the workstation is set up as the runbook requires before phase B
phase: "0"
