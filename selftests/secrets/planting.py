"""Helpers that plant secrets wherever the suite could read one, and search for leaks."""

import base64
import hashlib
import json
import re
import threading
import urllib.parse
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

from rke2_acceptance.lab.model.pki import Pki
from rke2_acceptance.lab.model.seed import Seed
from selftests.session.suite import begin

TIMEOUT_SECONDS = 240
NOISY_COMMANDS = (
    "etcdctl|systemctl show|get nodes|get pods|journalctl|helm|cilium (status|connectivity)"
    "|cilium-health|hubble|argocd|ip -j|nft|tofu|ping -|crictl|git -C|rbd|secrets-encrypt"
    "|keepalived|observe.sh"
)
"""A pattern for the commands that may write to stderr without making a gate UNKNOWN."""
ENVIRONMENT = {
    "ARGOCD_REPO_TOKEN": "the environment, a token",
    "CEPH_USER_KEY": "the environment, a key",
}
NAMESPACES = ("default", "kube-public", "kube-system")
PLAIN = "{}{}"
BASE64_LIKE = "{}+{}=="
IN_URL = "{}#/*@%é{}"
"""The shape of a password that breaks a URL."""
AWKWARD = "*{} #/@%'\"é\\{}"
"""The shape of a password that also breaks YAML, JSON and the shell."""
_PIECE_LENGTH = 8
_WORD = re.compile(rb"[A-Za-z0-9+/]{8,}")


def _derive_word(name):
    """Return 14 letters and digits that depend only on the name, so that a leak is repeatable."""
    digest = base64.b64encode(hashlib.sha256(name.encode()).digest(), b"xy").decode()
    return f"{digest[:5]}7q{digest[5:11]}Z"


@dataclass
class Planted:
    """The secrets that were planted for one test.

    Attributes:
        folder: The test's directory. Its subdirectories are searched, so inputs go directly in it.
        values: The secrets, keyed by where they were planted.
        pieces: The location of each piece of a secret, plain or encoded, that must not appear.
        temporary_files: The contents of the temporary files that existed during the runs, by name.
    """

    folder: Path
    values: dict[str, str] = field(default_factory=dict)
    pieces: dict[bytes, str] = field(default_factory=dict)
    temporary_files: dict[str, bytes] = field(default_factory=dict)

    @property
    def reports(self):
        """Return the reports directory of the runs."""
        return self.folder / "reports"

    def plant(self, where, shape=BASE64_LIKE):
        """Return the secret of this location: the shape, with a generated word for each `{}`.

        Letters and digits survive every kind of quoting, so the search for pieces of these words
        also finds a secret that has been escaped, split or cut.
        """
        if where not in self.values:
            words = [_derive_word(f"{where} {index}") for index in range(2)]
            self.values[where] = shape.format(*words)
            for word in words:
                starts = range(len(word) - _PIECE_LENGTH + 1)
                plain = {word[start : start + _PIECE_LENGTH].encode() for start in starts}
                self.pieces |= dict.fromkeys(plain | forms(word), where)
        return self.values[where]

    def plant_the_labs(self):
        """Register the lab's own secrets: the join token, keys and the values of its Secrets."""
        lab_dir = self.reports / ".lab"
        lab_dir.mkdir(parents=True)
        seed = Seed.load_or_create(lab_dir)
        key = Pki(seed).issue_admin_certificate().key.decode()
        self.values |= {
            "the join token": seed.derive_hex("token", digits=32),
            "the admin's key": "".join(key.splitlines()[1:-1]),
            "the Ceph key": "AQD_lab_only_BAA_not_a_real_key_at_all==",
            "the repository's credential": "lab-only-no-token-at-all",
            "the password of Argo CD": "lab-only-no-password",
        }

    def scenario(self, faults="", *, healthy=False):
        """Write a scenario with secrets in objects, files, stderr and journals; return its path."""
        stderr = "; ".join(self._stderr_messages())
        lines = [
            "name: secrets wherever they could be",
            f"healthy: {json.dumps(healthy)}",
            "faults:",
            *(
                (
                    f"  - stderr-noise: "
                    f"{{host: '{host}', text: {_quoted(stderr)}, command: '{NOISY_COMMANDS}'}}"
                )
                for host in ("rke-*", "*ops01", "*natgw01")
            ),
            *(
                f"  - server-writes: {{node: {node}, text: {_quoted(self._journal(node))}}}"
                for node in ("rke-cp01", "rke-cp02", "rke-cp03")
            ),
            *([faults] if faults else []),
            "objects:",
        ]
        for namespace in NAMESPACES:
            value = self.plant(f"a Secret of {namespace}").encode()
            encoded = base64.b64encode(value).decode()
            lines.append(
                f"  - {{kind: Secret, namespace: {namespace}, name: planted, "
                f"merge: {{type: Opaque, data: {{password: {encoded}}}}}}}"
            )
        env = [{"name": "SMTP_USERPW", "value": self.plant("a pod's environment", PLAIN)}]
        metadata = {"annotations": {"mail": self.plant("an annotation", PLAIN)}}
        value = self.plant("a Helm value", PLAIN)
        containers = [{"name": "kube-scheduler", "image": "scheduler", "env": env}]
        for kind, namespace, name, merge in (
            ("Pod", "kube-system", "kube-scheduler-rke-cp01", {"spec": {"containers": containers}}),
            ("Node", "", "rke-cp01", {}),
            ("ConfigMap", "kube-system", "cilium-config", {"data": {"mail": value}}),
            ("Application", "argocd", "root", {"spec": {"source": {"helm": {"values": value}}}}),
        ):
            patch = {"kind": kind, "name": name, "merge": {"metadata": metadata, **merge}}
            lines.append(
                f"  - {json.dumps(patch | ({'namespace': namespace} if namespace else {}))}"
            )
        content = f"token: {self.plant('a file of the controller')}"
        lines += ["files:", f"  - {{path: tmp/notes, content: {_quoted(content)}}}"]
        path = self.folder / "planted.yaml"
        path.write_text("\n".join(lines) + "\n")
        return path

    def _stderr_messages(self):
        """Yield stderr messages with secrets: named, in a URL, encoded, in prose or truncated."""
        # A line that starts with `password=` is hidden completely, which would test only one rule.
        yield "warning"
        yield f"password={self.plant('stderr, a password')}"
        yield f"token: {self.plant('stderr, a token')}"
        yield f"Authorization: Bearer {self.plant('stderr, a bearer')}"
        quoted = urllib.parse.quote(self.plant("stderr, a URL"), safe="")
        yield f"https://admin:{quoted}@git.example/infra"
        yield f"K10{'0f' * 32}::server:{self.values['the join token']}"
        yield f"the token {self.plant('stderr, in a sentence')} is not valid"
        yield f"<adminPassword>{self.plant('stderr, an element')}</adminPassword>"
        yield f"ran sshpass -p {self.plant('stderr, an option')} ssh host"
        yield f"wrong password '{self.plant('stderr, a quotation')}' for admin"
        twice = _base64(json.dumps({"password": self.plant("stderr, encoded twice")}))
        yield _base64(twice)
        yield "client-key-data: " + _base64(self.plant("stderr, base64 of a key"))
        # These values have no revealing name. The run recognizes them from its environment.
        for where in ENVIRONMENT.values():
            value = self.plant(where)
            yield f"asked with {value}, {_base64(value)}, {urllib.parse.quote(value, safe='')}"
        yield f"tried {self.plant('the environment, a password', AWKWARD)} twice"
        yield f"cut off: {self.plant(ENVIRONMENT['ARGOCD_REPO_TOKEN'])[:-5]}..."
        # Evidence ends at `"env":`, so the label and every other secret have to come before it.
        yield "seen-in-stderr"
        fields = {"name": "ADMIN_PASSWORD", "value": self.plant("stderr, a field")}
        yield json.dumps({"env": [fields]})

    def _journal(self, node):
        """Return a journal line for the node that contains two secrets."""
        message = f"agent said token: {self.plant(f'the journal of {node}')}"
        encoded_key = _base64(self.plant(ENVIRONMENT["CEPH_USER_KEY"]))
        return f'time="2026-12-01T03:04:05Z" level=info msg="{message}, and {encoded_key}"'

    @contextmanager
    def watch_environment(self):
        """Yield environment variables with secrets, and record temporary files meanwhile."""
        temporary = self.folder / "tmp"
        temporary.mkdir(exist_ok=True)
        variables = {name: self.plant(options) for name, options in ENVIRONMENT.items()}
        variables["DB_PASSWORD"] = self.plant("the environment, a password", AWKWARD)
        variables["BUILD_TAG"] = f"password={self.plant('the environment, for the report')}"
        variables["TMPDIR"] = str(temporary)
        with watch_files(temporary, self.temporary_files):
            yield variables

    def run(self, *arguments):
        """Run the suite against the lab, with secrets in its environment too."""
        options = ["--lab", f"--reports={self.reports}", f"--junitxml={self.reports / 'junit.xml'}"]
        with self.watch_environment() as variables:
            return begin(*options, *arguments, limit=TIMEOUT_SECONDS, **variables)()

    def found(self, ended):
        """Return the secrets that leaked, in any encoding, to files, console or command lines."""
        return self.search(self.read_outputs(ended))

    def search(self, outputs):
        """Return `OUTPUT: LOCATION` for each secret of which an output has a form or a piece."""
        whole = {form: where for where, value in self.values.items() for form in forms(value)}
        leaks = []
        for name, text in outputs.items():
            # There are many pieces, and the distinct words are much shorter than the text.
            words = b" ".join(set(_WORD.findall(text)))
            locations = {where for piece, where in self.pieces.items() if piece in words}
            locations |= {where for form, where in whole.items() if form in text}
            leaks += [f"{name}: {where}" for where in sorted(locations)]
        return leaks

    def read_outputs(self, ended):
        """Return the console's text and the content of each file that runs have written."""
        files = {
            str(path.relative_to(self.folder)): path.read_bytes()
            for path in self.folder.glob("*/**/*")
            if path.is_file() and _is_output(path.relative_to(self.folder))
        }
        return {"the console": ended.text.encode(), **self.temporary_files, **files}


def _is_output(path):
    """Return whether the suite wrote this file, or whether it is a part of the simulated cluster.

    The lab's command log counts, because a secret must never be part of a command line. So does
    the state of a roll or a restore, which is stored on a host. The lab's snapshot is an input,
    and so is the source code of a user's gates.
    """
    if path.parts[0] == "gates":
        return False
    if path.parts[:2] == ("reports", ".lab"):
        is_state = path.parts[2] in {"rolls", "restore-state.json"}
        return is_state or path.name.endswith("commands.jsonl")
    return path.parts[-2:] != ("restore", "rehearsal")


@contextmanager
def watch_files(folder, contents):
    """Record the contents of the directory's files, including files that are deleted again."""
    stop = threading.Event()

    def poll():
        while not stop.wait(0.02):
            for path in folder.rglob("*"):
                with suppress(OSError):
                    if path.is_file():
                        name = f"temporary file {path.relative_to(folder)}"
                        contents[name] = max(contents.get(name, b""), path.read_bytes(), key=len)

    watcher = threading.Thread(target=poll, daemon=True)
    watcher.start()
    try:
        yield
    finally:
        stop.set()
        watcher.join(10)


def _base64(value):
    return base64.b64encode(value.encode()).decode()


def _quoted(text):
    """Return the text as a single-quoted YAML scalar."""
    return "'" + text.replace("'", "''") + "'"


def forms(value):
    """Return the value's encodings: raw, URL-encoded, hex, and base64 at each alignment."""
    raw = value.encode()
    encodings = {raw, urllib.parse.quote(value, safe="").encode(), raw.hex().encode()}
    for shift in range(3):
        encoded = base64.b64encode(b"\0" * shift + raw)
        encodings.add(encoded[(shift * 8 + 5) // 6 : (shift + len(raw)) * 8 // 6])
    return encodings
