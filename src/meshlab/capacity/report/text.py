"""The summary of a plan as plain text, for a terminal."""

from meshlab.base.reporting.blocks import Table, to_plain_text
from meshlab.capacity.report.chapters.decision import list_order_lines
from meshlab.capacity.report.document import Summary


def format_summary(summary: Summary, *, brief: bool = False) -> list[str]:
    """Return the headline, orders, money, main risks, chains, notes and, unless `brief`, the key results.

    The most important entries come first. A heading is part of the entry below it, so the list can end anywhere.
    """
    lines = [to_plain_text(line) for line in (*summary.headline, *summary.context)]
    if summary.bill_steps:
        lines += [f"  {line}" for line in list_order_lines(summary.bill_steps)]
    lines += [f"  {to_plain_text(line)}" for line in summary.money]
    if summary.bill:
        *parts, total = (f"{name} {usd:,}" for name, usd in summary.bill_parts.items())
        lines.append(f"  {to_plain_text(summary.bill.caption)}: {' + '.join(parts)} = {total}.")
    lines += format_risks(summary)
    if summary.promises:
        lines += _add_heading(to_plain_text(summary.promises.caption), _list_promises(summary.promises))
    lines += _add_heading("Chains", _list_chains(summary))
    lines += _add_heading("Notes", [to_plain_text(line) for line in summary.details])
    if brief:
        return lines
    verdicts = [
        f"{verdict.topic}: {to_plain_text(verdict.mark)}. {to_plain_text(verdict.answer)}"
        for verdict in summary.verdicts
        if verdict.topic
    ]
    return lines + _add_heading("Key results", verdicts)


def format_risks(summary: Summary) -> list[str]:
    """Return the main risks under their heading, each with what to do about it."""
    risks = [
        f"{number}. {to_plain_text(risk.line)}. {to_plain_text(risk.action)}."
        for number, risk in enumerate(summary.risks, 1)
    ]
    return _add_heading(summary.risks_heading, risks)


def _add_heading(heading: str, items: list[str]) -> list[str]:
    lines = [f"  {item}" for item in items]
    if lines:
        lines[0] = f"\n{heading}\n{lines[0]}"
    return lines


def _list_promises(table: Table) -> list[str]:
    lines = []
    for row in table.rows:
        region, chain, uptime, _, p99, worst_p99 = map(to_plain_text, row)
        lines.append(f"{region}, {chain}: uptime {uptime}; p99 {p99}; after a loss {worst_p99}")
    return lines


def _list_chains(summary: Summary) -> list[str]:
    lines = []
    for row in summary.chains.rows if summary.chains else ():
        name, replicas, level, load, limit, downtime, cost = map(to_plain_text, row)
        lines.append(
            f"{name}: replicas {replicas}; survives loss of {level}; load after a loss {load}; runs out {limit}; "
            f"down {downtime} min/year" + (f"; {cost} USD/month" if cost else "")
        )
    return lines
