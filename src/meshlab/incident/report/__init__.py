"""The post-mortem report. Start with `document.build_report`, the only builder.

`from_logs` and `from_recording` each reduce their evidence to `facts.ReportFacts`. `html` and `markdown` write the
result.
"""
