- mistake: name slash
  replace: 'name: example'
  by: 'name: ../../etc'
  line: 1
  key: name
  says: found '../../etc', expected a plain name (lower-case letters, digits, `.` and `-`, at most
    63)

- mistake: name dot
  replace: 'name: example'
  by: 'name: ..hidden'
  line: 1
  key: name
  says: found '..hidden', expected a plain name (lower-case letters, digits, `.` and `-`, at most
    63)

- mistake: name upper
  replace: '  - name: cp02'
  by: '  - name: CP02'
  line: 23
  key: nodes[1].name
  says: found 'CP02', expected a plain name (lower-case letters, digits, `.` and `-`, at most 63)

- mistake: name control
  replace: 'name: example'
  by: 'name: "a\x07b"'
  line: 1
  key: name
  says: found 'a\x07b', expected a plain name (lower-case letters, digits, `.` and `-`, at most 63)

- mistake: name newline
  replace: 'name: example'
  by: 'name: "a\nb"'
  line: 1
  key: name
  says: found 'a…', expected a plain name (lower-case letters, digits, `.` and `-`, at most 63)

- mistake: name long
  replace: 'name: example'
  by: 'name: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa'
  line: 1
  key: name
  says: found 'aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa…', expected a plain name
    (lower-case letters, digits, `.` and `-`, at most 63)

- mistake: name unicode
  replace: 'name: example'
  by: 'name: größe'
  line: 1
  key: name
  says: found 'größe', expected a plain name (lower-case letters, digits, `.` and `-`, at most 63)

- mistake: name number
  replace: 'name: example'
  by: 'name: 42'
  line: 1
  key: name
  says: found the number 42, expected a plain name (lower-case letters, digits, `.` and `-`, at most
    63)

- mistake: name empty
  replace: 'name: example'
  by: 'name: ""'
  line: 1
  key: name
  says: found '', expected a plain name (lower-case letters, digits, `.` and `-`, at most 63)

- mistake: name nothing
  replace: 'name: example'
  by: 'name:'
  line: 1
  key: name
  says: found nothing, expected a plain name (lower-case letters, digits, `.` and `-`, at most 63)
