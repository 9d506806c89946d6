- mistake: escape
  replace: 'name: example'
  by: 'name: "\UFFFFFFFF"'
  line: 1
  key: ''
  says: 'is not valid YAML: a number in an escape or directive is too large'

- mistake: anchor
  replace: '  rke2: v1'
  by: '  rke2: &a v1'
  line: 5
  key: ''
  says: found an anchor or alias (`&` or `*`), expected the value written out

- mistake: alias
  replace: '  rke2: v1.36.3+rke2r1'
  by: '  rke2: *a'
  line: 5
  key: ''
  says: found an anchor or alias (`&` or `*`), expected the value written out

- mistake: tag
  replace: '  rke2: v1.36.3+rke2r1'
  by: '  rke2: !!python/object/apply:os.system [''id'']'
  line: 5
  key: ''
  says: found a tag (`!`), expected a plain value

- mistake: tag str
  replace: 'name: example'
  by: 'name: !!str example'
  line: 1
  key: ''
  says: found a tag (`!`), expected a plain value

- mistake: tab
  replace: '  port: 2222'
  by: "\tport: 2222"
  line: 9
  key: ''
  says: found a tab, expected spaces (YAML does not indent with tabs)

- mistake: two documents
  replace: "limits:\n"
  by: "---\nlimits:\n"
  line: 74
  key: ''
  says: found a second document (`---`), expected one document

- mistake: unclosed
  replace: '  ports: [3300, 6789]'
  by: '  ports: [3300, 6789'
  line: 71
  key: ''
  says: 'is not valid YAML: while parsing a flow sequence: expected '','' or '']'', but got '':'''

- mistake: bad indent
  replace: '  port: 2222'
  by: '   port: 2222'
  line: 9
  key: ''
  says: 'is not valid YAML: mapping values are not allowed here'

- mistake: deep
  replace: 'name: example'
  by: 'name: [[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]'
  line: 1
  key: ''
  says: found more than 16 levels, expected the inventory's tables

- mistake: nul
  replace: 'name: example'
  by: "name: a\0b"
  line: 1
  key: ''
  says: found the character U+0000, expected printable text

- mistake: quoted tab
  replace: '  user: ubuntu'
  by: '  user: "ubu\tntu"'
  line: 10
  key: bastion.user
  says: found 'ubu\tntu', expected a login name such as ubuntu

- mistake: secret shown once
  replace: '  key: keys/id'
  by: "  key: |\n    -----BEGIN OPENSSH PRIVATE KEY-----\n    c2VjcmV0"
  line: 12
  key: bastion.key
  says: found '-----BEGIN OPENSSH PRIVATE KEY-----…', expected a path

- mistake: unknown secret
  replace: '  key: keys/id'
  by: "  key: keys/id\n  password: hunter2"
  line: 13
  key: bastion.password
  says: unknown key; the closest known key is `port`
