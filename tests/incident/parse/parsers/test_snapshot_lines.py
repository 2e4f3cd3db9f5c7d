"""The lines of a saved snapshot become log records. The evidence fuzzer also starts from these samples."""

import pytest

from meshlab.importers.snapshot import Health, system_record
from meshlab.incident.parse.parsers.table import READERS

MEMBER = {"id": "a1", "listed": True, "peer_urls": ["https://10.20.1.11:2380"]}
RECORDS = [
    system_record("VaultServer", "vault-0", Health("down", "sealed"), "Vault", sealed=True),
    system_record("KubeSpanPeer", "worker-1", Health("down", "down"), "Talos", node="master-1"),
    system_record("EtcdMember", "master-1", Health("up", "voter"), "Talos", node="master-1", **MEMBER),
]
LINES = [
    {"kind": record.kind, "file": record.file, "line": 0, "detail": 3, "data": record.data}
    for record in RECORDS
]


@pytest.mark.parametrize(("line", "kinds"), [(0, ["sealed"]), (1, ["mesh"]), (2, ["state", "membership"])])
def test_a_saved_record_has_the_kind_of_its_original_output(line, kinds):
    [reader] = [parser for parser in READERS if parser.name == "snapshot"]
    assert [record.kind for record in reader.parse_item(LINES[line])] == kinds
