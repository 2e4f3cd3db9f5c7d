"""How full, how fast and how sound disks and memory are: df, free, iostat, smartctl, nvme, fio.

As coreutils 8 and 9, procps 3 and 4, sysstat 12, smartmontools 7, nvme-cli 1 and 2 and fio 3 print it.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.timestamps import ctime

_UNITS = {"": 1, "K": 1 << 10, "M": 1 << 20, "G": 1 << 30, "T": 1 << 40, "P": 1 << 50}
_SIZE = re.compile(r"([\d.]+) ?([KMGTP]?)i?B?$")
_FULL = 100
"""Per cent of a file system at which nothing more can be written."""

_FREE = re.compile(r" +total +used +free +shared ")
_FREE_MORE = re.compile(r"(?:Mem|Swap|Low|High|Total|-/\+ buffers/cache):")
_FREE_ROW = re.compile(r"\n(Mem|Swap): +(\S+) +(\S+) +(\S+)(?: +\S+ +\S+ +(\S+))?")

_SYSSTAT = re.compile(
    r"Linux \S+ \((\S+)\)\s+(\d\d(?:/\d\d/\d\d(?:\d\d)?)|\d{4}-\d\d-\d\d)\s+_\w+_\s+\(\d+ CPU\)"
)
_CPU = re.compile(
    r"avg-cpu: +%user .*?%iowait +%steal +%idle"
    r"(?:\n +[\d.,]+ +[\d.,]+ +[\d.,]+ +(?P<iowait>[\d.,]+) +(?P<steal>[\d.,]+) +(?P<idle>[\d.,]+))?",
    re.S,
)

_SMART = re.compile(r"smartctl \d+\.\d+ ")
_SMART_MORE = re.compile(
    r"(?![A-Z][a-z]{2} [ \d]\d \d\d:|Smart Log)(?:[A-Z][\w ./()#&-]*(?::|$)|=== |- |ID# |Copyright |No |Num "
    r"|St +Op |Id +Fmt |SMART |# *\d|\d+ +[+-] |(?:If |Selective |General |Supported |Device )\S)"
)
_HEALTH = re.compile(r"(?:self-assessment test result|SMART Health Status): *([^\n]+)")
_ATTRIBUTE = re.compile(
    r"\n *(?:5|187|197|198|199) (\w+) +0x[0-9a-f]{4} +\d+ +\d+ +\S+ +\S+ +\S+ +(\S+) +(\d+)"
)
_NVME = re.compile(r"Smart Log for NVME device:? ?(\S+)")
_NVME_MORE = re.compile(r"[\w ]+\s*: ")
_VALUE = re.compile(r"(?:^|\n)([A-Za-z][\w \t]*+): +(0x[0-9a-fA-F]+|[\d,]+)")
_WEAR = {
    "critical warning": "critical_warning",
    "media and data integrity errors": "media_errors",
    "media errors": "media_errors",
    "percentage used": "used_percent",
    "available spare": "spare_percent",
    "unsafe shutdowns": "unsafe_shutdowns",
}

_FIO = re.compile(
    r"(?P<job>[\w.-]+): \(groupid=\d+, jobs=\d+\): err= *(?P<err>\d+)(?:[^:]*): pid=\d+: (?P<when>[^\n]*)"
)
_FIO_SYNC = re.compile(r"sync percentiles \((?P<unit>[num]?sec)\):(?P<rows>(?:\n +\|.*)+)")
_FIO_ELSE = re.compile(
    r"[\w.-]+: \(g=\d+\): rw=|fio-\d+\.|Starting \d+ (?:process|thread)|Run status group |Jobs: \d+ \(f=|Disk stats \("
)
_PER_SECOND = {"nsec": 1e9, "usec": 1e6, "msec": 1e3, "sec": 1.0}


def row(cells: Mapping[str, str]) -> LogRecord | None:
    """Gives how full a file system is, or how busy a disk."""
    if "filesystem" in cells and "mounted on" in cells:
        return _file_system(cells)
    disk = cells.get("device") or cells.get("device:")
    if disk and ("%util" in cells or "tps" in cells):
        names = {"%util": "busy_percent", "r_await": "read_ms", "w_await": "write_ms", "f_await": "flush_ms"}
        names |= {"tps": "per_second", "await": "wait_ms", "aqu-sz": "queue"}
        fields = {name: _number(cells[key]) for key, name in names.items() if key in cells}
        told = ", ".join(f"{name} {value:g}" for name, value in fields.items())
        return LogRecord(f"{disk}: {told}", None, "info", "iostat", disk, "sample", {"disk": disk, **fields})
    return None


def _file_system(cells: Mapping[str, str]) -> LogRecord:
    where = cells["mounted on"]
    used = next((cells[key] for key in ("use%", "iuse%", "capacity") if key in cells), "0%")
    percent = int(_number(used.rstrip("%")))
    what = "files" if "iuse%" in cells else "space"
    fields = {"mount": where, "device": cells["filesystem"], "what": what, "used_percent": percent}
    full = percent >= _FULL
    kind, level = ("nospace", "critical") if full else ("state", "info")
    return LogRecord(f"{where}: {percent}% of the {what} is used", None, level, "df", "", kind, fields)


def memory(text: str) -> LogRecord | None:
    """Gives how much memory is left, as ``free`` shows it."""
    if not _FREE.match(text):
        return None
    fields: dict[str, float] = {}
    for what, total, used, free, available in _FREE_ROW.findall(text):
        whole = size(total)
        if what == "Mem" and whole:
            fields["available_percent"] = round(100 * size(available or free) / whole, 1)
        elif whole:
            fields["swap_used_percent"] = round(100 * size(used) / whole, 1)
    told = ", ".join(f"{name.replace('_', ' ')} {value:g}" for name, value in fields.items())
    return LogRecord(
        f"memory: {told or 'see below'}", None, "info", "free", "", "sample", fields, more=_FREE_MORE
    )


def size(text: str) -> float:
    """Gives a size with its unit (``23Gi``, ``1.5G``, ``24105``) in bytes, or in what it was asked in."""
    match = _SIZE.match(text)
    return float(match[1]) * _UNITS[match[2]] if match and match[1].count(".") < 2 else 0.0


def processors(text: str) -> LogRecord | None:
    """Gives what the processors waited for, as ``iostat`` shows it, and its first line."""
    match = _CPU.match(text)
    if match and match["idle"]:
        fields = {f"{name}_percent": _number(value) for name, value in match.groupdict().items()}
        told = ", ".join(f"{name.removesuffix('_percent')} {value:g}%" for name, value in fields.items())
        return LogRecord(f"processors: {told}", None, "info", "iostat", "", "sample", fields)
    begun = _SYSSTAT.match(text)
    if begun:
        return LogRecord(text, None, "info", "iostat", begun[1])
    return LogRecord(text, None, "info", "iostat") if match else None


def health(text: str) -> LogRecord | None:
    """Gives how sound a disk is, as ``smartctl`` and ``nvme smart-log`` show it."""
    nvme = _NVME.match(text)
    if not nvme and not _SMART.match(text):
        return None
    fields: dict[str, int | str] = {}
    for name, value in _VALUE.findall(text):
        known = _WEAR.get(name.strip().lower().replace("_", " "))
        if known:
            fields[known] = (
                int(value.replace(",", ""), 0) if value.startswith("0x") else int(value.replace(",", ""))
            )
    for name, failed, raw in _ATTRIBUTE.findall(text):
        fields[name.lower()] = int(raw)
        if failed != "-":
            fields["failing"] = name
    verdict = _HEALTH.search(text)
    if verdict:
        fields["verdict"] = verdict[1].strip()
    bad = fields.get("verdict", "PASSED") not in ("PASSED", "OK") or bool(
        fields.get("media_errors") or fields.get("critical_warning") or fields.get("failing")
    )
    when = text.find("Local Time is:")
    stamp = ctime(text[when + 14 :].lstrip()) if when >= 0 else None
    told = ", ".join(f"{name.replace('_', ' ')} {value}" for name, value in fields.items())
    kind, level = ("hardware", "error") if bad else ("state", "info")
    of, program = (nvme[1], "nvme") if nvme else ("", "smartctl")
    more = _NVME_MORE if nvme else _SMART_MORE
    return LogRecord(f"the disk: {told or 'see below'}", stamp, level, program, of, kind, fields, more=more)


def written(text: str) -> LogRecord | None:
    """Gives how fast a disk is as ``fio`` measured it; etcd wants 99 of 100 syncs within 10 ms."""
    match = _FIO.match(text)
    if match is None:
        return LogRecord(text, None, "info", "fio") if _FIO_ELSE.match(text) else None
    fields: dict[str, float | str] = {"job": match["job"], "error": int(match["err"])}
    if speed := re.search(r"IOPS=([\d.]+)(k?)", text):
        fields["per_second"] = _number(speed[1]) * (1000 if speed[2] else 1)
    synced = _FIO_SYNC.search(text)
    last = re.search(r"\b99\.00th=\[ *(\d+)\]", synced["rows"]) if synced else None
    if synced and last:
        fields["sync_p99_s"] = int(last[1]) / _PER_SECOND[synced["unit"]]
    slow = float(fields.get("sync_p99_s", 0)) > 0.01
    told = ", ".join(
        f"{name.replace('_', ' ')} {value:g}"
        for name, value in fields.items()
        if isinstance(value, (int, float))
    )
    kind, level = ("slow-disk", "warning") if slow else ("sample", "info")
    return LogRecord(
        f"fio's job {match['job']}: {told}", ctime(match["when"]), level, "fio", match["job"], kind, fields
    )


def _number(text: str) -> float:
    """Gives a number, of a country with commas too."""
    try:
        return float(text.replace(",", "."))
    except ValueError:
        return 0.0
