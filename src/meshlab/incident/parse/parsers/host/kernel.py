"""What the Linux kernel says that decides an incident: memory, disks, hardware, processors, links, boots.

The messages are those of Linux 4.4 to 6.12: mm/oom_kill.c, kernel/watchdog.c, kernel/hung_task.c, kernel/panic.c,
block/blk-core.c, drivers/nvme/host, fs/ext4/super.c, fs/xfs, and the network drivers' own words for a link.
"""

from __future__ import annotations

import re

from meshlab.incident.parse.parsers.words import Words

_OOM = r"total-vm:(?P<virtual_kb>\d+)kB, anon-rss:(?P<rss_kb>\d+)kB"
_DEVICE = r"\((?:device )?(?P<device>[^)\s]+)\)"

KERNEL = Words(
    (
        # Memory. One kill is told in up to four lines; the one that says "Killed process" counts.
        (
            rf"^Memory (?P<limit>cgroup) out of memory: Killed process (?P<pid>\d+) \((?P<process>.*?)\)(?:,? {_OOM})?",
            "oom-kill",
            "critical",
        ),
        (
            rf"^Out of memory[^:]*: Killed process (?P<pid>\d+) \((?P<process>.*?)\)(?:,? {_OOM})?",
            "oom-kill",
            "critical",
        ),
        (rf"^Killed process (?P<pid>\d+) \((?P<process>.*?)\),? {_OOM}", "oom-kill", "critical"),
        (r"^(?P<process>.+) invoked oom-killer: ", "overload", "error"),
        (
            r"^oom-kill:constraint=(?P<constraint>\w+),.*task_memcg=(?P<cgroup>[^,]+),task=(?P<process>.*),pid=(?P<pid>\d+)",
            "overload",
            "error",
        ),
        (r"[Oo]ut of memory: Kill process (?P<pid>\d+) \((?P<process>.*?)\) score", "overload", "error"),
        # The kernel itself, and processes that it ended
        (r"Kernel panic - not syncing: (?P<reason>.*)", "crash", "critical"),
        (
            r"BUG: (?:unable to handle|kernel NULL pointer)|Oops: |general protection fault, ",
            "crash",
            "critical",
        ),
        (
            r"(?P<process>\S{1,64})\[(?P<pid>\d+)\]:? (?:segfault at|general protection|trap invalid opcode)",
            "crash",
            "error",
        ),
        # Processors and tasks that stand still
        (r"soft lockup - CPU#(?P<processor>\d+) stuck for (?P<took>\d+)s", "stalled", "critical"),
        (
            r"hard LOCKUP on cpu|detected (?:expedited )?stalls? on CPU|self-detected stall on CPU",
            "stalled",
            "critical",
        ),
        (
            r"task (?P<process>\S{1,64}):(?P<pid>\d+) blocked for more than (?P<took>\d+) seconds",
            "stalled",
            "error",
        ),
        # Disks and file systems
        (r"nvme (?P<device>nvme\d+): I/O .*timeout, ", "slow-disk", "error"),
        (
            r"nvme (?P<device>nvme\d+): (?:controller is down|Device not ready|Removing after probe|Disabling device)",
            "hardware",
            "critical",
        ),
        (r"^critical space allocation error, dev (?P<device>[^,\s]+)", "nospace", "critical"),
        (
            r"(?:I/O|critical \w+|protection) error, dev (?P<device>[^,\s]+), sector (?P<sector>\d+)",
            "hardware",
            "critical",
        ),
        (r"Buffer I/O error on dev(?:ice)? (?P<device>[^,\s]+)", "hardware", "critical"),
        (r"^(?P<device>nvme\w+): .*, I/O Error \(", "hardware", "error"),
        (
            rf"(?:EXT4-fs|BTRFS|XFS) ?(?:error|critical)? ?{_DEVICE}: .*(?:[Ee]rror|[Cc]orrupt|shut ?down|read-only)",
            "hardware",
            "critical",
        ),
        (rf"EXT4-fs error {_DEVICE}", "hardware", "critical"),
        (
            r"Aborting journal on device (?P<device>[^.\s]+)|Detected IO errors while flushing file data",
            "hardware",
            "critical",
        ),
        (
            r"(?P<device>ata\d+)(?:\.\d+)?: (?:exception Emask|failed command|hard resetting link)",
            "hardware",
            "error",
        ),
        (
            r"\[(?P<device>sd\w+)\].* (?:FAILED Result|Medium Error|Hardware Error)|rejecting I/O to offline device",
            "hardware",
            "error",
        ),
        (r"md/raid.*Disk failure on (?P<device>\w+)", "hardware", "critical"),
        (
            r"device-mapper: thin: .*(?:out of (?:data|metadata) space|reached low water mark)",
            "nospace",
            "critical",
        ),
        # Memory, processors and buses that report errors
        (
            r"Corrected error|: Machine check events logged|EDAC \S+: \d+ CE|AER: (?:Multiple )?Corrected",
            "hardware",
            "warning",
        ),
        (
            r"\[Hardware Error\]|EDAC \S+: \d+ UE|Memory failure: 0x|AER: (?:Multiple )?Uncorrect",
            "hardware",
            "critical",
        ),
        (r"temperature (?:is )?above threshold", "hardware", "warning"),
        # The network
        (
            r"(?P<interface>[\w.@-]{1,32}):? (?:NIC |PHC |nic )?Link (?:is )?(?P<state>[Uu]p|[Dd]own|UP|DOWN)",
            "link",
            "warning",
        ),
        (
            r"slave (?P<interface>[\w.@-]{1,32})\): link status definitely (?P<state>up|down)",
            "link",
            "warning",
        ),
        (r"NETDEV WATCHDOG: (?P<interface>\S+) .*timed out", "link", "error"),
        (r"(?P<table>nf_conntrack): table full|(?P<table_>neighbou?r) table overflow", "overload", "error"),
        # A file server that is mounted (net/sunrpc/clnt.c, fs/smb/client)
        (r"nfs: server (?P<peer>\S+) not responding", "timeout", "error"),
        (r"CIFS: VFS: (?:\\\\)*(?P<peer>\S+) has not responded in \d+ seconds", "timeout", "error"),
        (r"table full, dropping packet|Possible SYN flooding", "overload", "error"),
        (
            r"Handshake for peer \d+ \((?P<peer>[^)]+)\) did not complete after (?P<took>\d+) seconds",
            "mesh",
            "warning",
        ),
        # Boots and clocks
        (r"^Linux version (?P<version>\S+) ", "booted", "notice"),
        (r"^reboot: (?:Restarting system|Power down|System halted)|sysrq: Resetting", "stopped", "notice"),
        (r"Marking clocksource '?(?P<source>[\w-]+)'? as unstable", "clock", "warning"),
    )
)
"""The kernel's messages of note."""

ALONE = re.compile(
    r"(?:Memory cgroup out of memory|Out of memory)[^:]*: Kill|oom-kill:constraint=|Kernel panic - not syncing"
    r"|(?:EXT4-fs|XFS|BTRFS) (?:error )?\(|nvme nvme\d+: |(?:watchdog: |NMI watchdog: )?BUG: soft lockup"
    r"|INFO: task \S+ blocked|(?:blk_update_request: |print_req_error: )?I/O error, dev "
    r"|wireguard: \S+: Handshake for |oom_reaper: reaped process "
)
"""How lines of the kernel begin that are known for certain without anything around them."""
