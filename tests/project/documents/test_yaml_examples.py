"""Each YAML example of the guides is accepted as part of a spec, as a Talos patch or as a scenario."""

from __future__ import annotations

from pathlib import Path

import pytest

from meshlab.live.registry_auth import read_logins
from support.doc_runner import check_yaml_example
from support.doc_snippets import CodeBlock, find_block, find_blocks

pytestmark = pytest.mark.long
# By test_contributing.py, test_user_rules.py and test_vault_stays_up.py.
TESTED_ELSEWHERE = ("contributing/guide.md", "docs/faults.md", "docs/vault.md")
BLOCKS = [block for block in find_blocks("yaml") if block.document not in TESTED_ELSEWHERE]


@pytest.mark.parametrize("block", BLOCKS, ids=lambda block: block.name)
def test_yaml_example_is_accepted(block: CodeBlock, tmp_path: Path) -> None:
    check_yaml_example(block, tmp_path)


def test_registry_login_example_is_accepted(tmp_path: Path) -> None:
    file = tmp_path / "config.json"
    file.write_text(find_block("json", '"auths"').text)
    file.chmod(0o600)
    assert list(read_logins(str(file))) == ["registry.example.com"]
