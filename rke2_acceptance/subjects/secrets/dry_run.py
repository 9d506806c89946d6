"""What is done about an exposed credential, on paper (`--plan`)."""

from __future__ import annotations

from contextlib import nullcontext
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from rke2_acceptance.asking.not_asked import NotAsked
from rke2_acceptance.drills.dry_run import Paper
from rke2_acceptance.drills.placeholders import word
from rke2_acceptance.subjects.secrets.at_rest import Version
from rke2_acceptance.subjects.secrets.cleanup_stop import Credential, Event, SharedStop
from rke2_acceptance.subjects.secrets.credential import Cleanup
from rke2_acceptance.subjects.secrets.encryption import Encryption
from rke2_acceptance.subjects.secrets.exposed_secret import delete_once

if TYPE_CHECKING:
    from rke2_acceptance.asking.findings import Findings
    from rke2_acceptance.drills.plan import PaperAsker
    from rke2_acceptance.inventory.cluster import Cluster


class PaperCleanup(Cleanup):
    """What a gate does about an exposed credential, on paper: all that it may come to."""

    def __init__(self, cluster: Cluster, asker: PaperAsker, gate: str) -> None:
        self.paper, self._context = asker, Paper(cluster, asker, gate)
        nobody = NotAsked()
        super().__init__(
            cluster,
            asker,
            self._context.run,
            events=tuple,
            log=lambda *_, **__: True,
            authorized=nullcontext,
            stated=lambda: None,
            record=nobody,
            blocked=nobody,
            tell=nobody,
        )

    def kept(self, credential: Credential) -> Findings:
        """What it always asks, and then what it asks and changes if it finds plaintext."""
        found = super().kept(credential)
        given = f"--authorize=NAME --scope={credential.gate} is given"
        with self.paper.only_if("its value is plaintext"):
            self._share(credential, Event.SET, "", "")
        with self.paper.only_if(f"its value is plaintext, and {given}"):
            seen = Version(word("uid"), word("version"), datetime.now(UTC))
            delete_once(self._context, credential, seen)
        with self.paper.only_if("a CLEANUP STOP stands"):
            self._stored(credential.secret)
            Encryption(self.cluster, self.asker).everywhere.again()
        with self.paper.only_if("a CLEANUP STOP stands, and all that ends it is so"):
            self._share(credential, Event.RELEASED, "", "")
        return found

    def _share(self, credential: Credential, event: Event, why: str, uid: str) -> None:
        path = SharedStop(self.cluster, self.asker, credential.gate).writing
        self.paper.announce(f"keep on the bastion that CLEANUP STOP is {event}", path)
        super()._share(credential, event, why, uid)
