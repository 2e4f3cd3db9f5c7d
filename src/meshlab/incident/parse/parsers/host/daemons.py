"""What a machine's own services say: systemd and its parts, the keepers of its clock, sudo.

The messages are those of systemd 219 to 257 (src/core, src/timesync, src/network, src/oom), chrony 2 to 4
(local.c, reference.c, sources.c, sched.c), ntp 4.2 (ntp_loopfilter.c, ntp_control.c, ntpdate.c) and ntpsec.
"""

from __future__ import annotations

from collections.abc import Mapping

from meshlab.incident.parse.parsers.host.kernel import KERNEL
from meshlab.incident.parse.parsers.words import Words

_UNIT = r"^(?P<unit>\S+\.(?:service|scope|mount|socket|swap|slice)): "

_SYSTEMD = Words(
    (
        (rf"{_UNIT}[Mm]ain process exited, code=killed, status=(?P<signal>15)/TERM", "stopped", "notice"),
        (
            rf"{_UNIT}[Mm]ain process exited, code=killed, status=(?P<signal>\d+)/(?P<name>\w+)",
            "killed",
            "error",
        ),
        (
            rf"{_UNIT}[Mm]ain process exited, code=dumped, status=(?P<signal>\d+)/(?P<name>\w+)",
            "crash",
            "error",
        ),
        (rf"{_UNIT}[Mm]ain process exited, code=exited, status=0/", "stopped", "notice"),
        (
            rf"{_UNIT}[Mm]ain process exited, code=exited, status=(?P<status>\d+)/(?P<name>\w+)",
            "crash",
            "error",
        ),
        (
            rf"{_UNIT}(?:Control|control) process exited, code=(?P<code>\w+),? status=(?P<status>\d+)",
            "crash",
            "error",
        ),
        (rf"{_UNIT}A process of this unit has been killed by the OOM killer", "oom-kill", "critical"),
        (rf"{_UNIT}Failed with result '(?P<result>[\w-]+)'", "stopped", "error"),
        (rf"{_UNIT}Scheduled restart job, restart counter is at (?P<restarts>\d+)", "state", "warning"),
        (
            rf"{_UNIT}(?:Start request repeated too quickly|start request repeated too quickly)",
            "stopped",
            "error",
        ),
        (rf"{_UNIT}Watchdog timeout", "stalled", "error"),
        (
            rf"{_UNIT}Killing process (?P<pid>\d+) \((?P<process>.*)\) with signal SIG(?:KILL|ABRT)",
            "killed",
            "warning",
        ),
        (
            rf"{_UNIT}(?:State ')?(?P<phase>[\w-]+)'? timed out\. (?:Killing|Aborting)",
            "killed",
            "warning",
        ),
        (rf"{_UNIT}.*(?:operation timed out|timed out)", "timeout", "error"),
        (r"^Started (?!Session |User |.*\.(?:slice|timer)\b)(?P<unit>.+?)\.?$", "started", ""),
        (r"^Stopped (?!target |Session |User |.*\.(?:slice|timer|target)\b)(?P<unit>.+?)\.?$", "stopped", ""),
        (r"^Failed to start (?P<unit>.+?)\.?$", "crash", "error"),
        (r"^Dependency failed for (?P<unit>.+?)\.?$", "stopped", "error"),
        (r"^Timed out waiting for (?P<unit>.+?)\.?$", "timeout", "error"),
        (r"^Startup finished in .*= (?P<took>\S.*?)\.?$", "booted", "notice"),
        (r"^systemd (?P<version>\S+) running in system mode", "booted", "notice"),
        (r"^Time has been changed", "clock-step", "warning"),
        (
            r"^Reached target .*(?:Reboot|Power.?Off|Shutdown|Halt)|^Shutting down\.|^Received SIG\w+ from PID",
            "stopped",
            "notice",
        ),
        (r"emergency mode|Emergency Shell|^Freezing execution", "unhealthy", "critical"),
    )
)
_LOGIN = Words(
    (
        (
            r"^(?:System is (?:rebooting|powering down|halting)|The system will \w+(?: \w+)? now)",
            "stopped",
            "notice",
        ),
    )
)
_NETWORK = Words(
    (
        (r"^(?P<interface>\S+): (?P<state>Lost) carrier", "link", "error"),
        (r"^(?P<interface>\S+): (?:Link )?(?P<state>Gained carrier|UP|DOWN)", "link", ""),
        (
            r"device \((?P<interface>\S+)\): carrier: link (?P<state>connected|disconnected)",
            "link",
            "warning",
        ),
        (r"DHCP(?:v4|v6)? lease lost|lease lost", "link", "error"),
    )
)
_OOM = Words(
    (
        (r"^Killed (?P<cgroup>/\S+) due to memory (?P<reason>pressure|used)", "killed", "critical"),
        (
            r"sending SIG(?P<signal>TERM|KILL) to process (?P<pid>\d+) uid \d+ \"(?P<process>[^\"]*)\"",
            "killed",
            "critical",
        ),
    )
)
_DUMPS = Words(
    (
        (
            r"^Process (?P<pid>\d+) \((?P<process>.*?)\) of user \d+ (?:terminated abnormally|dumped core)",
            "crash",
            "error",
        ),
    )
)

_SECONDS = r"(?P<{}>[+-]?\d+(?:\.\d+)?)"
_CLOCK = Words(
    (
        # chrony
        (rf"^System clock was stepped by {_SECONDS.format('step')} seconds", "clock-step", "warning"),
        (r"^System clock was stepped for leap second", "clock-step", "warning"),
        (rf"^System clock wrong by {_SECONDS.format('offset')} seconds", "clock", "warning"),
        (
            rf"^System's initial offset : {_SECONDS.format('offset')} seconds (?P<way>slow|fast) of true",
            "clock",
            "warning",
        ),
        (r"^(?P<way>Forward|Backward) time jump detected", "clock-step", "warning"),
        (r"^Can't synchronise: (?P<reason>.*)", "clock", "warning"),
        # ntpd, ntpdate, sntp
        (rf"clock_step {_SECONDS.format('step')} s", "clock-step", "warning"),
        (rf"panic_stop {_SECONDS.format('offset')} s", "clock", "error"),
        (rf"^(?:ntpd: )?time (?:re)?set {_SECONDS.format('step')} ?s", "clock-step", "warning"),
        (rf"^step time server (?P<server>\S+) offset {_SECONDS.format('step')} sec", "clock-step", "warning"),
        (r"no_sys_peer|no server suitable for synchronization|kernel reports TIME_ERROR", "clock", "warning"),
        # systemd-timesyncd
        (r"^Initial clock synchronization to (?P<to>.+?)\.$", "clock-step", "notice"),
        (
            r"^System clock time (?:unset or jumped|advanced).*recorded timestamp: (?P<to>.+)",
            "clock-step",
            "warning",
        ),
        (r"^System time changed\. Resyncing", "clock-step", "warning"),
        (r"^Timed out waiting for reply from (?P<server>\S+)", "timeout", "warning"),
    )
)
_JOURNAL = Words(((r"^Time jumped (?P<way>backwards), rotating", "clock-step", "warning"),))
_SUDO = Words(((r"^ *(?P<actor>\S+) : .*\bCOMMAND=(?P<command>.*)", "command", "notice"),))

DAEMONS: Mapping[str, Words] = {
    "kernel": KERNEL,
    "systemd": _SYSTEMD,
    "systemd-shutdown": _SYSTEMD,
    "systemd-journald": _JOURNAL,
    "systemd-logind": _LOGIN,
    "systemd-networkd": _NETWORK,
    "NetworkManager": _NETWORK,
    "systemd-oomd": _OOM,
    "earlyoom": _OOM,
    "systemd-coredump": _DUMPS,
    "systemd-timesyncd": _CLOCK,
    "chronyd": _CLOCK,
    "ntpd": _CLOCK,
    "ntpdate": _CLOCK,
    "sntp": _CLOCK,
    "sudo": _SUDO,
}
"""The words of each program that belongs to a machine; what others say is read as theirs."""
