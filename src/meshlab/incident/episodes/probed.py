"""Classify the signals of a recording by its probes, which show directly when the cluster was healthy."""

from collections.abc import Sequence
from dataclasses import replace

from meshlab.incident.detect.interface import IncidentFinding
from meshlab.incident.detect.observations import BLIP_S
from meshlab.incident.episodes.consequences import SLACK_S
from meshlab.incident.episodes.signals import RETRY_S, Signal, midpoint
from meshlab.model import State, Timeline

_RECOVERED = "the probes found it healthy again"


def build_probed_signal(finding: IncidentFinding, recording: Timeline) -> Signal:
    """Return the signal of a finding in the samples. It lasts until a probe shows its end."""
    end = midpoint(finding.end) if finding.end else (recording.epoch or 0.0) + recording.horizon
    file = finding.proof[0].rpartition(":")[0] if finding.proof else ""
    return Signal(
        start=midpoint(finding.start),
        last=end,
        file=file,
        program="",
        component=finding.component,
        count=max(len(finding.proof), 1),
        finding=finding,
        resolved=bool(finding.end),
        resolution=_RECOVERED if finding.end else finding.text,
        probed=True,
    )


def add_probed_signals(
    logged: Sequence[Signal], findings: Sequence[IncidentFinding], recording: Timeline
) -> list[Signal]:
    """Return the signals of the logs, classified by the probes, followed by those of the recording's `findings`.

    The logs reach back before the recording. What ended there is background if the first probes were healthy.
    """
    probed = [build_probed_signal(finding, recording) for finding in findings]
    start = recording.epoch or 0.0
    began_healthy = all(signal.start > start + BLIP_S for signal in probed)
    has_recovered = bool(probed) and all(signal.resolved for signal in probed)
    recovered_at = max((signal.last for signal in probed), default=start)

    def classify(signal: Signal) -> Signal:
        if signal.confirmed or signal.failing:
            return signal
        is_about_machine = signal.fault and "instance" in signal.fault.leads_to
        if is_about_machine and signal.last > start - RETRY_S:
            # A termination is logged before it takes effect, and the probes show whether it did.
            states = {interval.state for interval in recording.get_intervals(signal.component)}
            signal = replace(signal, refuted=signal.refuted or states == {State.UP})
        elif began_healthy and signal.last < start:
            return replace(signal, resolved=True, resolution=_RECOVERED, background="before the recording")
        if has_recovered and signal.last <= recovered_at + SLACK_S:
            return replace(signal, resolved=True, resolution=_RECOVERED)
        return signal

    return [*map(classify, logged), *probed]
