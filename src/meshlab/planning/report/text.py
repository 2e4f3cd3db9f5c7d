"""The summary of a plan as plain text, for a terminal."""

from __future__ import annotations

from meshlab.planning.report.document import Summary, to_plain_text


def format_summary(summary: Summary, *, brief: bool = False) -> list[str]:
    """Return the lines of the answer, the chains, the main risks and, unless `brief`, the key results."""
    lines = [to_plain_text(line) for line in summary.headline]
    for name, *cells in summary.chains.rows if summary.chains else ():
        replicas, load, limit, downtime, cost = map(to_plain_text, cells)
        lines.append(
            f"  {to_plain_text(name)}: replicas {replicas}; load after a loss {load}; runs out {limit}; "
            f"down {downtime} min/year; {cost} USD/month"
        )
    lines += [f"  {to_plain_text(line)}" for line in summary.details]
    if summary.risks:
        lines += ["", "Main risks"]
    for number, risk in enumerate(summary.risks, 1):
        lines.append(f"  {number}. {to_plain_text(risk.line)}. {to_plain_text(risk.action)}.")
    if brief:
        return lines
    lines += ["", "Key results"]
    for verdict in summary.verdicts:
        if verdict.topic:
            lines.append(f"  {verdict.topic}: {to_plain_text(verdict.mark)}. {to_plain_text(verdict.answer)}")
    return lines
