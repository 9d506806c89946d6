'  connect: 3':
  - by: '  connect: 0'
    says: '75: limits.connect: found the number 0, expected a positive, finite number'
  - by: '  connect: -1'
    says: '75: limits.connect: found the number -1, expected a positive, finite number'
  - by: '  connect: .nan'
    says: '75: limits.connect: found the number .nan, expected a positive, finite number'
  - by: '  connect: .inf'
    says: '75: limits.connect: found the number .inf, expected a positive, finite number'
  - by: '  connect: 1e999'
    says: "75: limits.connect: found '1e999', expected a positive, finite number"
  - by: "  connect: '3'"
    says: "75: limits.connect: found '3', expected a positive, finite number; remove the quotes, which make it text"
  - by: '  connect: 3s'
    says: "75: limits.connect: found '3s', expected a positive, finite number"
  - by: '  connect: true'
    says: '75: limits.connect: found the boolean true, expected a positive, finite number'
  - by: '  connect:'
    says: '75: limits.connect: found nothing, expected a positive, finite number'
  - by: '  connect: 0.0'
    says: '75: limits.connect: found the number 0.0, expected a positive, finite number'

'  parallel_commands: 4':
  - by: '  parallel_commands: 9'
    says: '77: limits.parallel_commands: found the number 9, expected a whole number from 1 to 8'
  - by: '  parallel_commands: 4.0'
    says: '77: limits.parallel_commands: found the number 4.0, expected a whole number from 1 to 8'
  - by: '  read_cap_bytes: 1.5'
    says: '77: limits.read_cap_bytes: found the number 1.5, expected a whole number from 1 to
      1073741824'
