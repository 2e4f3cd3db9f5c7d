"""Sample incident evidence: a slow etcd disk, a member list, a sealed Vault, shell history and an unparsable file."""

from __future__ import annotations

from pathlib import Path

FILES = {
    "etcd-cp-2.log": """\
{"level":"warn","ts":"2026-05-01T10:00:04.250Z","msg":"slow fdatasync","took":"2.1s","expected-duration":"1s"}
{"level":"info","ts":"2026-05-01T10:00:06.100Z","msg":"5e7d20b94c16fa33 became leader at term 9"}
""",
    "members.txt": """\
c1aa0e7f3b52d804, started, cp-1, https://10.8.0.1:2380, https://10.8.0.1:2379, false
5e7d20b94c16fa33, started, cp-2, https://10.8.0.2:2380, https://10.8.0.2:2379, false
""",
    "vault-1.log": """\
2026-05-01T10:00:03.000Z [INFO]  core: vault is unsealed
2026-05-01T10:01:03.000Z [INFO]  core: vault is sealed
""",
    "console.txt": "$ kubectl get pods\n$ kubectl delete pod etcd-cp-1 -n kube-system\n",
    "riddle.txt": 'who wrote <script>alert("x")</script> here\n',
}


def write_evidence(folder: Path) -> Path:
    """Create the folder and write the sample files to it."""
    folder.mkdir(parents=True)
    for name, text in FILES.items():
        (folder / name).write_text(text, encoding="utf-8")
    return folder
