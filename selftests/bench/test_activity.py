"""The relay can tell a process that computes from one that waits."""

import subprocess
import sys
import time

from bench.activity import is_any_process_busy


def test_a_process_is_busy_only_while_it_computes():
    code = "print(flush=True); input(); print(flush=True)\nwhile True: pass"
    pipe = subprocess.PIPE
    with subprocess.Popen([sys.executable, "-c", code], stdin=pipe, stdout=pipe) as child:
        try:
            child.stdout.readline()
            deadline = time.monotonic() + 10
            while is_any_process_busy(child.pid):
                assert time.monotonic() < deadline
            child.stdin.write(b"\n")
            child.stdin.flush()
            child.stdout.readline()
            assert is_any_process_busy(child.pid) == (sys.platform == "linux")
        finally:
            child.kill()
