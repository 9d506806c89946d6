"""Parses the text of a configuration file as the suite does with a node's file."""

from rke2_acceptance.cluster.queries.results import ParseError
from rke2_acceptance.common.findings.verdicts import InconclusiveError
from rke2_acceptance.components.nodes.private_files import PrivateFile
from rke2_acceptance.components.nodes.rke2_config import (
    CONFIG_PATH,
    merge_rke2_configs,
    parse_config_file,
)


def parse_config(text):
    """Return the file's settings. A refusal becomes the `ParseError` that fuzz tests expect."""
    file = PrivateFile(CONFIG_PATH, text.encode(errors="surrogatepass"))
    try:
        return merge_rke2_configs(parse_config_file(file).entries)
    except InconclusiveError as error:
        raise ParseError(str(error)) from None
