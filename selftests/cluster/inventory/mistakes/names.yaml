'name: example':
  - by: 'name: ../../etc'
    says: "1: name: found '../../etc', expected a plain name (lower-case letters, digits, `.` and
      `-`, at most 63)"
  - by: 'name: ..hidden'
    says: "1: name: found '..hidden', expected a plain name (lower-case letters, digits, `.` and
      `-`, at most 63)"
  - by: 'name: "a\x07b"'
    says: "1: name: found 'a\\x07b', expected a plain name (lower-case letters, digits, `.` and `-`,
      at most 63)"
  - by: 'name: "a\nb"'
    says: "1: name: found 'a…', expected a plain name (lower-case letters, digits, `.` and `-`, at
      most 63)"
  - by: 'name: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa'
    says: "1: name: found 'aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa…', expected
      a plain name (lower-case letters, digits, `.` and `-`, at most 63)"
  - by: 'name: größe'
    says: "1: name: found 'größe', expected a plain name (lower-case letters, digits, `.` and `-`,
      at most 63)"
  - by: 'name: 42'
    says: '1: name: found the number 42, expected a plain name (lower-case letters, digits, `.` and
      `-`, at most 63)'
  - by: 'name: ""'
    says: "1: name: found '', expected a plain name (lower-case letters, digits, `.` and `-`, at
      most 63)"
  - by: 'name:'
    says: '1: name: found nothing, expected a plain name (lower-case letters, digits, `.` and `-`,
      at most 63)'

'  - name: cp02':
  - by: '  - name: CP02'
    says: "23: nodes[1].name: found 'CP02', expected a plain name (lower-case letters, digits, `.`
      and `-`, at most 253)"
