"""Parse disk and memory usage, speed and health from df, free, iostat, smartctl, nvme and fio.

Formats follow coreutils 8 and 9, procps 3 and 4, sysstat 12, smartmontools 7, nvme-cli 1 and 2, and fio 3.
"""

import re
from collections.abc import Mapping

from meshlab.incident.parse.parsers.interface import LogRecord, omit_keys
from meshlab.incident.parse.patterns import lazy_regex
from meshlab.incident.parse.timestamps import parse_ctime

_BYTES_PER_UNIT = {"": 1, "K": 1 << 10, "M": 1 << 20, "G": 1 << 30, "T": 1 << 40, "P": 1 << 50}
_SIZE_PATTERN = lazy_regex(r"([\d.]+) ?([KMGTP]?)i?B?$")
_FULL_PERCENT = 100

_FREE_HEADER_PATTERN = lazy_regex(r" +total +used +free +shared ")
_FREE_CONTINUATION = lazy_regex(r"(?:Mem|Swap|Low|High|Total|-/\+ buffers/cache):")
_FREE_ROW = lazy_regex(r"\n(Mem|Swap): +(\S+) +(\S+) +(\S+)(?: +\S+ +\S+ +(\S+))?")

_IOSTAT_HEADER_PATTERN = lazy_regex(
    r"Linux \S+ \((\S+)\)\s+(\d\d(?:/\d\d/\d\d(?:\d\d)?)|\d{4}-\d\d-\d\d)\s+_\w+_\s+\(\d+ CPU\)"
)
_CPU_SUMMARY_PATTERN = lazy_regex(
    r"avg-cpu: +%user .*?%iowait +%steal +%idle"
    r"(?:\n +[\d.,]+ +[\d.,]+ +[\d.,]+ +(?P<iowait>[\d.,]+) +(?P<steal>[\d.,]+) +(?P<idle>[\d.,]+))?",
    re.S,
)

_SMARTCTL_HEADER_PATTERN = lazy_regex(r"smartctl \d+\.\d+ ")
_SMART_CONTINUATION = lazy_regex(
    r"(?![A-Z][a-z]{2} [ \d]\d \d\d:|Smart Log)(?:[A-Z][\w ./()#&-]*(?::|$)|=== |- |ID# |Copyright |No |Num "
    r"|St +Op |Id +Fmt |SMART |# *\d|\d+ +[+-] |(?:If |Selective |General |Supported |Device )\S)"
)
_SMART_VERDICT_PATTERN = lazy_regex(r"(?:self-assessment test result|SMART Health Status): *([^\n]+)")
# SMART attributes for reallocated sectors (5), uncorrectable errors (187, 198), pending sectors (197) and CRC
# errors (199).
_SMART_ATTRIBUTE_PATTERN = lazy_regex(
    r"\n *(?:5|187|197|198|199) (\w+) +0x[0-9a-f]{4} +\d+ +\d+ +\S+ +\S+ +\S+ +(\S+) +(\d+)"
)
_NVME_HEADER_PATTERN = lazy_regex(r"Smart Log for NVME device:? ?(\S+)")
_NVME_CONTINUATION = lazy_regex(r"[\w ]+\s*: ")
_NUMERIC_FIELD_PATTERN = lazy_regex(r"(?:^|\n)([A-Za-z][\w \t]*+): +(0x[0-9a-fA-F]+|[\d,]+)")
_HEALTH_FIELDS = {
    "critical warning": "critical_warning",
    "media and data integrity errors": "media_errors",
    "media errors": "media_errors",
    "percentage used": "used_percent",
    "available spare": "spare_percent",
    "unsafe shutdowns": "unsafe_shutdowns",
}

_FIO_JOB_PATTERN = lazy_regex(
    r"(?P<job>[\w.-]+): \(groupid=\d+, jobs=\d+\): err= *(?P<err>\d+)(?:[^:]*): pid=\d+: (?P<when>[^\n]*)"
)
_FIO_SYNC = lazy_regex(r"sync percentiles \((?P<unit>[num]?sec)\):(?P<rows>(?:\n +\|.*)+)")
_FIO_OTHER_LINE = lazy_regex(
    r"[\w.-]+: \(g=\d+\): rw=|fio-\d+\.|Starting \d+ (?:process|thread)|Run status group |Jobs: \d+ \(f=|Disk stats \("
)
_UNITS_PER_SECOND = {"nsec": 1e9, "usec": 1e6, "msec": 1e3, "sec": 1.0}


def parse_disk_row(cells: Mapping[str, str]) -> LogRecord | None:
    """Parse a row of ``df`` or ``iostat``."""
    if "filesystem" in cells and "mounted on" in cells:
        return _parse_df_row(cells)
    disk = cells.get("device") or cells.get("device:")
    if disk and ("%util" in cells or "tps" in cells):
        names = {"%util": "busy_percent", "r_await": "read_ms", "w_await": "write_ms", "f_await": "flush_ms"}
        names |= {"tps": "per_second", "await": "wait_ms", "aqu-sz": "queue"}
        fields = {name: _parse_number(cells[key]) for key, name in names.items() if key in cells}
        details = ", ".join(f"{name} {value:g}" for name, value in fields.items())
        return LogRecord(
            f"{disk}: {details}", None, "info", "iostat", disk, "sample", {"disk": disk, **fields}
        )
    return None


def _parse_df_row(cells: Mapping[str, str]) -> LogRecord:
    mount = cells["mounted on"]
    used = next((cells[key] for key in ("use%", "iuse%", "capacity") if key in cells), "0%")
    percent = int(_parse_number(used.rstrip("%")))
    resource = "files" if "iuse%" in cells else "space"
    fields = {"mount": mount, "device": cells["filesystem"], "what": resource, "used_percent": percent}
    is_full = percent >= _FULL_PERCENT
    kind, level = ("nospace", "critical") if is_full else ("state", "info")
    return LogRecord(f"{mount}: {percent}% of the {resource} is used", None, level, "df", "", kind, fields)


def parse_free(text: str) -> LogRecord | None:
    """Parse available memory and swap usage from ``free``."""
    if not _FREE_HEADER_PATTERN.match(text):
        return None
    fields: dict[str, float] = {}
    for resource, total, used, free, available in _FREE_ROW.findall(text):
        total_size = parse_size(total)
        if resource == "Mem" and total_size:
            fields["available_percent"] = round(100 * parse_size(available or free) / total_size, 1)
        elif total_size:
            fields["swap_used_percent"] = round(100 * parse_size(used) / total_size, 1)
    summary = f"memory: {_format_numbers(fields) or 'see below'}"
    return LogRecord(
        summary, None, "info", "free", kind="sample", fields=fields, continuation=_FREE_CONTINUATION
    )


def parse_size(text: str) -> float:
    """Convert ``23Gi`` or ``1.5G`` to bytes. A number without a unit is returned unchanged."""
    match = _SIZE_PATTERN.match(text)
    return float(match[1]) * _BYTES_PER_UNIT[match[2]] if match and match[1].count(".") < 2 else 0.0


def parse_iostat_cpu(text: str) -> LogRecord | None:
    """Parse the header line or CPU summary of ``iostat``."""
    match = _CPU_SUMMARY_PATTERN.match(text)
    if match and match["idle"]:
        fields = {f"{name}_percent": _parse_number(value) for name, value in match.groupdict().items()}
        details = ", ".join(f"{name.removesuffix('_percent')} {value:g}%" for name, value in fields.items())
        return LogRecord(f"processors: {details}", None, "info", "iostat", "", "sample", fields)
    header = _IOSTAT_HEADER_PATTERN.match(text)
    if header:
        return LogRecord(text, None, "info", "iostat", header[1])
    return LogRecord(text, None, "info", "iostat") if match else None


def parse_smart(text: str) -> LogRecord | None:
    """Parse disk health from ``smartctl`` or ``nvme smart-log``."""
    nvme = _NVME_HEADER_PATTERN.match(text)
    if not nvme and not _SMARTCTL_HEADER_PATTERN.match(text):
        return None
    fields: dict[str, int | str] = {}
    for name, value in _NUMERIC_FIELD_PATTERN.findall(text):
        field_name = _HEALTH_FIELDS.get(name.strip().lower().replace("_", " "))
        if field_name:
            fields[field_name] = int(value.replace(",", ""), 16 if value.startswith("0x") else 10)
    for name, failed, raw in _SMART_ATTRIBUTE_PATTERN.findall(text):
        fields[name.lower()] = int(raw)
        if failed != "-":
            fields["failing"] = name
    verdict = _SMART_VERDICT_PATTERN.search(text)
    if verdict:
        fields["verdict"] = verdict[1].strip()
    failing = fields.get("verdict", "PASSED") not in ("PASSED", "OK") or bool(
        fields.get("media_errors") or fields.get("critical_warning") or fields.get("failing")
    )
    time_index = text.find("Local Time is:")
    timestamp = parse_ctime(text[time_index + 14 :].lstrip()) if time_index >= 0 else None
    details = ", ".join(f"{name.replace('_', ' ')} {value}" for name, value in fields.items())
    kind, level = ("hardware", "error") if failing else ("state", "info")
    device, program = (nvme[1], "nvme") if nvme else ("", "smartctl")
    continuation = _NVME_CONTINUATION if nvme else _SMART_CONTINUATION
    summary = f"the disk: {details or 'see below'}"
    return LogRecord(
        summary, timestamp, level, program, device, kind=kind, fields=fields, continuation=continuation
    )


def parse_fio(text: str) -> LogRecord | None:
    """Parse a ``fio`` result. etcd needs a 99th percentile sync latency of at most 10 ms."""
    match = _FIO_JOB_PATTERN.match(text)
    if match is None:
        return LogRecord(text, None, "info", "fio") if _FIO_OTHER_LINE.match(text) else None
    fields: dict[str, float | str] = {"job": match["job"], "error": int(match["err"])}
    if speed := re.search(r"IOPS=([\d.]+)(k?)", text):
        fields["per_second"] = _parse_number(speed[1]) * (1000 if speed[2] else 1)
    percentiles = _FIO_SYNC.search(text)
    p99 = re.search(r"\b99\.00th=\[ *(\d+)\]", percentiles["rows"]) if percentiles else None
    if percentiles and p99:
        fields["sync_p99_s"] = int(p99[1]) / _UNITS_PER_SECOND[percentiles["unit"]]
    is_slow = float(fields.get("sync_p99_s", 0)) > 0.01
    kind, level = ("slow-disk", "warning") if is_slow else ("sample", "info")
    summary = f"fio's job {match['job']}: {_format_numbers(omit_keys(fields, 'job'))}"
    return LogRecord(
        summary, parse_ctime(match["when"]), level, "fio", match["job"], kind=kind, fields=fields
    )


def _format_numbers(fields: Mapping[str, float]) -> str:
    return ", ".join(f"{name.replace('_', ' ')} {value:g}" for name, value in fields.items())


def _parse_number(text: str) -> float:
    """Parse a number with a decimal point or comma. Return 0 if it is invalid."""
    try:
        return float(text.replace(",", "."))
    except ValueError:
        return 0.0
