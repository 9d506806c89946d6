- mistake: limit zero
  replace: '  connect: 3'
  by: '  connect: 0'
  line: 75
  key: limits.connect
  says: found the number 0, expected a positive, finite number

- mistake: limit negative
  replace: '  connect: 3'
  by: '  connect: -1'
  line: 75
  key: limits.connect
  says: found the number -1, expected a positive, finite number

- mistake: limit nan
  replace: '  connect: 3'
  by: '  connect: .nan'
  line: 75
  key: limits.connect
  says: found the number .nan, expected a positive, finite number

- mistake: limit inf
  replace: '  connect: 3'
  by: '  connect: .inf'
  line: 75
  key: limits.connect
  says: found the number .inf, expected a positive, finite number

- mistake: limit exp
  replace: '  connect: 3'
  by: '  connect: 1e999'
  line: 75
  key: limits.connect
  says: found '1e999', expected a positive, finite number

- mistake: limit text
  replace: '  connect: 3'
  by: '  connect: ''3'''
  line: 75
  key: limits.connect
  says: found '3', expected a positive, finite number

- mistake: limit unit
  replace: '  connect: 3'
  by: '  connect: 3s'
  line: 75
  key: limits.connect
  says: found '3s', expected a positive, finite number

- mistake: limit bool
  replace: '  connect: 3'
  by: '  connect: true'
  line: 75
  key: limits.connect
  says: found the boolean true, expected a positive, finite number

- mistake: limit nothing
  replace: '  connect: 3'
  by: '  connect:'
  line: 75
  key: limits.connect
  says: found nothing, expected a positive, finite number

- mistake: limit tiny
  replace: '  connect: 3'
  by: '  connect: 0.0'
  line: 75
  key: limits.connect
  says: found the number 0.0, expected a positive, finite number

- mistake: parallel
  replace: '  parallel_commands: 4'
  by: '  parallel_commands: 9'
  line: 77
  key: limits.parallel_commands
  says: found the number 9, expected a whole number from 1 to 8

- mistake: parallel float
  replace: '  parallel_commands: 4'
  by: '  parallel_commands: 4.0'
  line: 77
  key: limits.parallel_commands
  says: found the number 4.0, expected a whole number from 1 to 8

- mistake: bytes
  replace: '  parallel_commands: 4'
  by: '  read_cap_bytes: 1.5'
  line: 77
  key: limits.read_cap_bytes
  says: found the number 1.5, expected a whole number from 1 to 1073741824
