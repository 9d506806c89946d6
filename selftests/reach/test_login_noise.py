"""The answer is what follows the marker, however the stream is cut into packets."""

from hypothesis import given
from hypothesis import strategies as st

from rke2_acceptance.inventory.preamble import MARKER
from rke2_acceptance.reach.ssh.login_noise import LoginNoise


@given(st.binary(), st.binary(), st.integers(1, 30))
def test_any_noise_and_any_answer(said, answer, size):
    stream, noise = said + MARKER + answer + MARKER, LoginNoise()
    pieces = [noise.without(stream[at : at + size]) for at in range(0, len(stream), size)]
    assert (noise.text, b"".join(pieces)) == (said, answer + MARKER)
