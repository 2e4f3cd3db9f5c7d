"""The trigger and the changes of a diagnosis as entries, for the terminal, the report and the notebook."""

from meshlab.importers.snapshot.files.captures import MIXED_CAPTURES
from meshlab.incident.report.from_logs.content import Entry, excerpt
from meshlab.incident.report.from_logs.summary import Times, seconds
from meshlab.incident.summary.causes import Change
from meshlab.incident.summary.records import Summary

RECENT_S = 600.0
MAX_TEXT_LENGTH = 200


def get_trigger(summary: Summary) -> Change | None:
    """Return the likely trigger of the first cause."""
    return summary.first_cause.trigger if summary.first_cause else None


def list_changes(summary: Summary) -> list[Change]:
    """Return the history of the capture and the changes logged just before the selected episode, the latest first."""
    history = summary.history
    cited = {place for change in history for place in change.proof}
    logged = [change for change in summary.selected.changes if cited.isdisjoint(change.proof)]
    return sorted([*history, *logged], key=lambda change: -seconds(change.at))


def describe_trigger(summary: Summary) -> list[Entry]:
    """Return the trigger, if any, with the command that undoes it while the incident lasts."""
    if not (trigger := get_trigger(summary)):
        return []
    time = Times(summary)(trigger.at) or "since the baseline"
    text = f"{time}: {excerpt(trigger.text, MAX_TEXT_LENGTH)}"
    if summary.selected.resolved:
        return [Entry(text)]
    commands = (trigger.undo,) if trigger.undo else ()
    advice = " ".join(filter(None, (trigger.undo_note, "To undo it:" if commands else "")))
    return [Entry(f"{text}. {advice}" if advice else text, commands=commands)]


def describe_changes(summary: Summary) -> list[Entry]:
    """Return every change except the trigger."""
    return [_describe(summary, change) for change in list_changes(summary) if change != get_trigger(summary)]


def describe_recent_changes(summary: Summary) -> list[Entry]:
    """Return the changes since the baseline, or else those just before an episode that is not over."""
    changes = list(summary.history)
    if not summary.has_baseline:
        episode = summary.selected
        start = 0.0 if episode.resolved else seconds(episode.start)
        start = start or seconds(summary.alert["at"] if summary.alert else None)
        changes = [change for change in changes if start and 0 <= start - seconds(change.at) <= RECENT_S]
    return [_describe(summary, change) for change in changes]


def list_capture_warnings(summary: Summary) -> list[Entry]:
    """Return the notes on files that show the cluster at different times."""
    return [Entry(note) for note in summary.history_notes if note.startswith(MIXED_CAPTURES)]


def _describe(summary: Summary, change: Change) -> Entry:
    time = Times(summary)(change.at) or "time unknown"
    return Entry(f"{time}: {excerpt(change.text, MAX_TEXT_LENGTH)}", tuple(change.proof[:1]))
