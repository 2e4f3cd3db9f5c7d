"""The registry of clock constraint extractors."""

from meshlab.incident.clocks.constraints.applied_entries import AppliedEntryExtractor
from meshlab.incident.clocks.constraints.certificates import CertificateTimeExtractor
from meshlab.incident.clocks.constraints.clock_steps import ClockStepExtractor
from meshlab.incident.clocks.constraints.deletions import ApiRequestExtractor
from meshlab.incident.clocks.constraints.elections import ElectionExtractor
from meshlab.incident.clocks.constraints.heartbeats import NodeLeaseExtractor
from meshlab.incident.clocks.constraints.interface import ConstraintExtractor
from meshlab.incident.clocks.constraints.measured_offsets import MeasuredOffsetExtractor
from meshlab.incident.clocks.constraints.observer import ObserverSampleExtractor

EXTRACTORS: tuple[type[ConstraintExtractor], ...] = (
    ElectionExtractor,
    AppliedEntryExtractor,
    ApiRequestExtractor,
    NodeLeaseExtractor,
    ObserverSampleExtractor,
    MeasuredOffsetExtractor,
    CertificateTimeExtractor,
    ClockStepExtractor,
)
