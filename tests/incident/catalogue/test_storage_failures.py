"""Fatal storage errors are attributed to the program that has them."""

import pytest

from meshlab.incident.pipeline import analyse_files

PANIC = "panic: freepages: failed to get all reachable pages (page 9: multiple references)\n\ngoroutine 1 [running]:\n"
KERNEL = "kern:     err: [2026-05-04T06:2{}.0Z]: nvme nvme1: {}\n"
TALOS = "user: warning: [2026-05-04T06:2{}.0Z]: [talos] {}\n"
MOUNT_ERROR = (
    'controller failed {"controller": "block.MountController", "error": "failed to mount u-a: bad message"}'
)
WAITING = "Waiting for volume /var/mnt to be mounted"
CASES = {
    "vault by name": ("vault-corrupt", {"vault-0.log": PANIC}),
    "vault by stack": (
        "vault-corrupt",
        {"a.log": PANIC + "github.com/hashicorp/vault/physical/raft.NewFSM(0x1)\n"},
    ),
    "etcd by name": ("corrupt", {"etcd-cp-1.log": PANIC}),
    "etcd by stack": ("corrupt", {"a.log": PANIC + "go.etcd.io/etcd/server/v3/storage/backend.New(0x1)\n"}),
    "another program": ("bolt-corrupt", {"containerd-cp-1.log": PANIC + "go.etcd.io/bbolt.Open(0x1)\n"}),
    "database behind its snapshot": (
        "corrupt",
        {
            "etcd-cp-1.log": "panic: recovering backend from snapshot error: snap: snapshot file doesn't exist\n"
        },
    ),
    "dead disk": (
        "disk-offline",
        {
            "dmesg-cp-1.log": KERNEL.format("0:00", "I/O 7 QID 2 timeout, reset controller")
            + KERNEL.format("1:30", "Removing after probe failure status: -19")
        },
    ),
    "service waits for a volume": (
        "talos-mount",
        {
            "cp-1/dmesg.log": "".join(TALOS.format(f"{minute}:00", MOUNT_ERROR) for minute in range(6)),
            "cp-1/service-logs/kubelet.state": (
                f"ID       kubelet\nSTATE    Waiting\nHEALTH   ?\nEVENTS   [Waiting]: {WAITING} (5m1s ago)\n"
            ),
        },
    ),
}


@pytest.mark.parametrize("name", CASES)
def test_first_cause(name, tmp_path):
    fault, files = CASES[name]
    for file, text in files.items():
        (tmp_path / "logs" / file).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "logs" / file).write_text(text)
    summary = analyse_files([tmp_path / "logs"], tmp_path / "incident").to_dict()
    assert summary["ranking"]["causes"][0]["fault"] == fault
