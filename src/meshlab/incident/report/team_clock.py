"""Times as the team reads them: in its own zone, and no more precise than the incident needs."""

from dataclasses import dataclass
from datetime import datetime

from meshlab.incident.clocks.zones import get_tzinfo
from meshlab.incident.impact.service import format_duration
from meshlab.incident.summary.records import Summary

MAX_SPAN_WITH_SECONDS_S = 20 * 60


@dataclass(frozen=True)
class TeamClock:
    """Formats Unix times in a `zone`, which is a name or a UTC offset. The incident lasted from `start` to `end`."""

    zone: str
    start: float
    end: float

    @classmethod
    def from_summary(cls, summary: Summary, start: float, end: float) -> TeamClock:
        """Return the clock of the statement, or else UTC."""
        statement = summary.selected.statement
        return cls((statement.timezone or statement.utc_offset) if statement else "", start, end)

    @property
    def has_seconds(self) -> bool:
        return self.end - self.start < MAX_SPAN_WITH_SECONDS_S

    @property
    def zone_name(self) -> str:
        """The zone with its offsets during the incident, such as ``Europe/Berlin (UTC+01:00)``."""
        offsets = " and ".join(dict.fromkeys(map(self._format_offset, (self.start, self.end))))
        is_named = self.zone[:1].isalpha() and self.zone not in ("Z", "UTC")
        return f"{self.zone} ({offsets})" if is_named else offsets

    def to_local(self, time: float) -> datetime:
        return datetime.fromtimestamp(time, get_tzinfo(self.zone))

    def format_date(self, time: float) -> str:
        local = self.to_local(time)
        return f"{local.day} {local:%B %Y}"

    def format_time(self, time: float, *, is_exact: bool = False) -> str:
        """Return the time of day. It has a date unless that is the first day's, and an offset if the clocks changed."""
        local = self.to_local(time)
        text = f"{local:%H:%M:%S}" if is_exact or self.has_seconds else f"{local:%H:%M}"
        if local.date() != self.to_local(self.start).date():
            text = f"{local.day} {local:%b} {text}"
        offsets = {self._format_offset(moment) for moment in (self.start, self.end, time)}
        return f"{text} {self._format_offset(time)}" if len(offsets) > 1 else text

    def format_duration(self, duration_s: float) -> str:
        """Return a duration as precisely as the times."""
        if duration_s < 1:
            return "under 1 s"
        step_s = 1 if self.has_seconds or duration_s < 300 else 60
        return format_duration(step_s * round(duration_s / step_s))

    def _format_offset(self, time: float) -> str:
        local = self.to_local(time)
        return f"UTC{local.isoformat()[-6:]}" if local.utcoffset() else "UTC"
