running_causes: {}
