'name: example':
  - by: 'name: "\UFFFFFFFF"'
    says: '1: is not valid YAML: while parsing a quoted scalar: found invalid Unicode character escape code'
  - by: 'name: !!str example'
    says: '1: found a tag (`!`), expected a plain value'
  - by: 'name: [[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[[]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]]'
    says: "1: found more than 16 levels of nesting"
  - by: "name: a\u0000b"
    says: '1: found a control character or another encoding, expected text saved as UTF-8'

'  rke2: v1':
  - by: '  rke2: &a v1'
    says: '5: found an anchor or alias (`&` or `*`), expected the value written out; put a pattern that starts with `*` in quotes'

'  rke2: v1.36.3+rke2r1':
  - by: '  rke2: *a'
    says: '5: found an anchor or alias (`&` or `*`), expected the value written out; put a pattern that starts with `*` in quotes'
  - by: "  rke2: !!python/object/apply:os.system ['id']"
    says: '5: found a tag (`!`), expected a plain value'

'  port: 2222':
  - by: "\tport: 2222"
    says: '9: is not valid YAML: while scanning a plain scalar: found a tab character that violates indentation'
  - by: '   port: 2222'
    says: '9: is not valid YAML: mapping values are not allowed in this context'

"limits:\n":
  - by: "---\nlimits:\n"
    says: '74: is not valid YAML: expected a single document in the stream: but found another document'

'  ports: [3300, 6789]':
  - by: '  ports: [3300, 6789'
    says: "70: is not valid YAML: while parsing a flow sequence: did not find expected ',' or ']'"

'  user: ubuntu':
  - by: '  user: "ubu\tntu"'
    says: "10: bastion.user: found 'ubu\\tntu', expected a login name such as ubuntu"

'  key: keys/id':
  - by: "  key: |\n    -----BEGIN OPENSSH PRIVATE KEY-----\n    c2VjcmV0"
    says: "12: bastion.key: found what looks like a secret, expected a path; save a secret in a private file, or start a path with `./` or `~/`"
  - by: "  key: keys/id\n  password: hunter2"
    says: '13: bastion.password: unknown key; the closest known key is `port`'
