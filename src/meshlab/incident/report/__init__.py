"""The post-mortem report. Start with `document.build_report`, the only builder.

`episode` and `recording` each reduce their evidence to `facts.ReportFacts`. `html` and `markdown` write the
result.
"""
