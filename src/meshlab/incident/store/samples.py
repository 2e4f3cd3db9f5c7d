"""Find the recording among the ingested files, and relate it to the logs."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from meshlab.incident.collect.observe.samples import WatchSamples, is_samples_file, read_samples
from meshlab.incident.store.ingest import IngestResult
from meshlab.incident.store.rows import EvidenceRow
from meshlab.model import InputError, Topology


def select_recording(
    ingested: IngestResult, topology: Topology, has_spec: bool
) -> tuple[WatchSamples | None, list[str]]:
    """Return the longest usable recording, and a note on why each of the others is read only as a log."""
    recordings: list[WatchSamples] = []
    notes = []
    for source in ingested.sources:
        if not is_samples_file(source.path):
            continue
        try:
            samples = read_samples(source.path, source.name)
        except InputError as error:
            notes.append(f"{source.name} is an incomplete recording: {error.problems[0].message}")
            continue
        probed = samples.group_by_component("machine").keys()
        if has_spec and probed and all(name in topology for name in probed):
            recordings.append(samples)
        else:
            notes.append(
                f"{source.name} records machines that are not in the spec: pass its spec with --spec"
            )
    recordings.sort(key=lambda recording: -recording.horizon)
    notes += [
        f"{recording.source} is a second recording: analyse it separately" for recording in recordings[1:]
    ]
    return next(iter(recordings), None), notes


def correct_epoch(samples: WatchSamples, stored_rows: Sequence[EvidenceRow]) -> WatchSamples:
    """Correct the epoch of the samples if the logs prove that the observer's clock is skewed."""
    first_row = min(
        (row for row in stored_rows if row.source == samples.source), key=lambda row: row.line, default=None
    )
    if first_row is None or not first_row.dated or first_row.t_lo <= samples.epoch <= first_row.t_hi:
        return samples
    return replace(samples, epoch=first_row.time)


def build_recording_metadata(ingested: IngestResult, samples: WatchSamples) -> dict[str, Any]:
    """Return the recording's file, and the other names of each machine, including its Vault pods."""
    names = {name: list(aliases) for name, aliases in ingested.names.machines.items()}
    for machine, vault_samples in samples.group_by_component("vault").items():
        pods = (str(sample.answer["pod"]) for sample in vault_samples if sample.answer.get("pod"))
        names[machine] = list(dict.fromkeys((*names.get(machine, ()), *pods)))
    return {"watch": samples.source, "names": names}
