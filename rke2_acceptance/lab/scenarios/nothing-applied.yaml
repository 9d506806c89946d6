name: the playbook never ran
expect: {B.1: UNKNOWN, B.2: FAIL, B.3: FAIL, B.4: FAIL, B.5: FAIL, B.6: UNKNOWN, B.7: FAIL, B.8: FAIL}
phase: 0
