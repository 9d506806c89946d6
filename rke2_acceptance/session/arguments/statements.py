"""Masks a note or an attestation, which the log keeps for ever."""

import sys
from typing import Final

from rke2_acceptance.common.messages.quotes import mask_reference
from rke2_acceptance.records.applylog.redaction.redact import redact

MASKED_NOTE: Final = "what looks like a secret was left out of your text; treat it as exposed"


def mask_statement(typed: str) -> str:
    """Return the text as one line without what may be a secret, and mask it in `sys.argv` too.

    Call it once the inventory is loaded, so that the names of nodes are kept.
    """
    line = " ".join(typed.split())
    # A secret may only be recognizable on a line of its own, or only once the lines are joined.
    masked = mask_reference(redact(" ".join(redact(typed).split())))
    if masked != line:
        # The command line is logged too, and its quoting could keep a secret from being recognized.
        for index, argument in enumerate(sys.argv):
            if line in (joined := " ".join(argument.split())):
                sys.argv[index] = joined.replace(line, masked)
    return masked
