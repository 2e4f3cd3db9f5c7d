"""Check that tests cited in the docs exist, and that the VENDOR.md files list every client API call."""

from __future__ import annotations

import re

import pytest
import yaml

from support.doc_snippets import ROOT

VENDOR_PAGES = {page.parent.name: page.read_text() for page in (ROOT / "tests").rglob("VENDOR.md")}
PAGES = {
    "VENDOR.md": "\n".join(VENDOR_PAGES.values()),
    "threat-model.md": (ROOT / "docs/threat-model.md").read_text(),
    "guide.md": (ROOT / "contributing/guide.md").read_text(),
}
CITED_TESTS = yaml.safe_load((ROOT / "tests/project/documents/cited_tests.yaml").read_text())
TALOS_CLIENT = (ROOT / "src/meshlab/live/talos/client.py").read_text()


@pytest.mark.parametrize("page", PAGES)
def test_cited_tests_exist(page: str) -> None:
    files = (ROOT / "tests").rglob("test_*.py")
    defined = {name for file in files for name in re.findall(r"def (test_\w+)", file.read_text())}
    text = PAGES[page]
    cited = set(re.findall(r"`(test_\w+)`", text)).union(*CITED_TESTS[page].values())
    assert len(cited) > 10 and not cited - defined
    assert [claim for claim in CITED_TESTS[page] if claim not in text.replace("`", "")] == []


def test_each_call_to_talos_has_a_row() -> None:
    """An RPC name is a capitalized string literal in the first or second argument of a call helper."""
    calls = set(
        re.findall(
            r'(?:_call_machine|_stream_bytes|_call|_stream|send_stream)\((?:[\w.]+, )?"([A-Z]\w+)"',
            TALOS_CLIENT,
        )
    )
    documented = set(re.findall(r"`(?:State\.)?([A-Z]\w+)`", VENDOR_PAGES["talos"]))
    assert len(calls) > 20 and not calls - documented


def test_each_call_to_aws_has_a_row() -> None:
    sources = "".join(file.read_text() for file in (ROOT / "src/meshlab/live/aws").glob("*.py"))
    services = "ec2|iam|kms|sts|service-quotas|resourcegroupstaggingapi|cloudtrail|autoscaling|ssm"
    calls = set(re.findall(rf'"(?:{services})",\s*"([a-z_]+)"', sources))
    documented = set(re.findall(r"`([a-z]+_[a-z_]+)`", VENDOR_PAGES["aws"]))
    assert len(calls) > 40 and not calls - documented


def test_each_call_to_omni_has_a_row() -> None:
    client = (ROOT / "src/meshlab/live/omni/client.py").read_text()
    calls = set(re.findall(r'(?:_manage|_call)\((?:"cosi.resource.State", )?"([A-Z]\w+)"', client))
    documented = set(re.findall(r"`(?:State\.)?([A-Z]\w+)`", VENDOR_PAGES["omni"]))
    assert len(calls) > 8 and not calls - documented
