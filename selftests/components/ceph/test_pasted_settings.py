"""F2.pre names a character that was pasted with a setting, and that the driver would receive."""

import pytest

from selftests.components.ceph.test_csi_config_files import CLASS, FSID, MONITOR, VALUES, check


@pytest.mark.parametrize("character", ["\u00a0", "\u202f", "\u200b"], ids=ascii)
@pytest.mark.parametrize("template", ["{0}{1}", "{1}{0}", '"{0}{1}"'])
@pytest.mark.parametrize("setting", [MONITOR, FSID, "kubernetes"])
def test_an_invisible_character_is_named(setting, template, character):
    pasted = template.format(setting, character)
    verdict, message = check(VALUES.replace(setting, pasted), CLASS.replace(setting, pasted))
    assert verdict == "FAIL"
    assert f"(U+{ord(character):04X}) in line" in message


def test_the_character_does_no_harm_in_a_comment():
    assert check(VALUES.replace(MONITOR, f"{MONITOR} # the\u00a0first"))[0] == "PASS"
