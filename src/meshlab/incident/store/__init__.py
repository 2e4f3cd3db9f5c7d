"""Store parsed logs in an incident folder, and query them.

Start at `ingest`, which writes the Parquet files defined in `store`. `events`, `search` and `templates` read them.
"""
