"""No action of a whole restore prints or stores a token, even if it has to replace one."""

from contextlib import closing

import pytest

from rke2_acceptance.operations.restore.scripts import STATE_DIR
from selftests.operations.restore.harness import CONFIG, SECOND, RestoreLab

OTHER_TOKEN = "Vq7mXw2LpZ9rTk4HbN6s"


@pytest.mark.thorough
def test_no_action_prints_or_stores_a_token(tmp_path):
    with closing(RestoreLab(tmp_path)) as lab:
        token = lab.token.read_text().strip()
        lab.token.write_text(token, "utf-16")
        lab.on(SECOND, f"mkdir -p {CONFIG}.d; echo 'token: {OTHER_TOKEN}' >{CONFIG}.d/90.yaml")
        texts = [lab.before().text]
        for _ in range(20):
            result = lab.step("next")
            texts.append(result.text)
            if not result.commands:
                break
            texts += [lab.try_command(line)[1] for line in result.commands]
            lab.pass_time()
        assert result.headline == "No action is left.", result.text
        texts.append(lab.step("after").text)
        texts.append(lab.on(SECOND, f"cat {STATE_DIR}/*/shared.json"))
        texts += [path.read_text() for path in lab.workspace.path.iterdir()]
    assert any("step=set-token" in text for text in texts)
    assert not [text for text in texts if token in text or OTHER_TOKEN in text]
