"""Faults that no process can be given without root: what would be said of them is put where evidence is collected.

Only the words are made here. What such a fault does (a process ends, a machine loses power) is another fault beside it.
"""

from __future__ import annotations

from datetime import UTC, datetime

from meshlab.emulate.faults.interface import Asked, Struck, named, powered
from meshlab.emulate.faults.processes import child_of
from meshlab.emulate.world import World
from meshlab.model import MeshlabError

KERNEL = {
    # mm/oom_kill.c, __oom_kill_process
    "oom-kill": "Out of memory: Killed process 4211 (vault) total-vm:7340032kB, anon-rss:6291456kB, file-rss:0kB",
    # kernel/panic.c
    "kernel-failed": "Kernel panic - not syncing: Fatal exception in interrupt",
    # block/blk-mq.c, blk_print_req_error
    "hardware": "critical medium error, dev nvme1n1, sector 81920 op 0x0:(READ) flags 0x0 phys_seg 1 prio class 2",
    # net/netfilter/nf_conntrack_core.c
    "connections-full": "nf_conntrack: nf_conntrack: table full, dropping packet",
    # Talos, controllers/runtime/oom.go
    "killed-by-oom-controller": '[talos] Sending SIGKILL to cgroup {"controller": "runtime.OOMController",'
    ' "cgroup": "/sys/fs/cgroup/kubepods/burstable/pod1"}',
}
"""What a kernel's log has, by the word of the vocabulary."""
AUDIT, IMPAIRED = "audit-blocked", "instance-impaired"
NO_AUDIT = (
    "[ERROR] core: failed to audit request: path=auth/kubernetes/login"
    ' error="write /vault/audit/audit.log: no space left on device"'
)
"""vault/request_handling.go. Our pods audit on their standard output too, so a full volume does not stop them."""
WORDS = (*KERNEL, AUDIT, IMPAIRED)


async def says(world: World, asked: Asked) -> Struck:
    """Lets a machine, its Vault or its cloud say that it has a fault."""
    name, word = named(asked, "component"), named(asked, "word")
    if word not in WORDS:
        raise MeshlabError(f"nothing is said of {word!r}; known: {', '.join(WORDS)}")
    machine, text = powered(world, name), f"what is collected of {name} tells of {word}"
    if word == IMPAIRED:
        instance = machine.hardware.instance_id
        if not instance:
            raise MeshlabError(f"{name} is no instance of AWS")
        world.cloud.instances.impair(instance)

        async def undo() -> None:
            if instance in world.cloud.instances:
                world.cloud.instances.impair(instance, False)

        return Struck((name,), text, undo)
    if word == AUDIT:
        with child_of(world, "vault", name).log.open("a") as log:
            log.write(f"{datetime.now(UTC).isoformat(timespec='milliseconds')[:-6]}Z {NO_AUDIT}\n")
    else:
        machine.kernel.put(KERNEL[word], "user" if KERNEL[word].startswith("[talos]") else "kern", "err")
    return Struck((name,), text)
