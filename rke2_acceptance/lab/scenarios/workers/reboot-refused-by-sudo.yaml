name: sudo refuses the reboot
phase: w
expect: {W-2: UNKNOWN}
replies:
  - host: rke-platform02
    command: 'systemctl reboot'
    stderr: 'sudo: a password is required'
    rc: 1
