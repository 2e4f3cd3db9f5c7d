"""Report blocks and their HTML and Markdown writers, shared by all reports, pages and notebook tables.

Start with `blocks`, which defines the document model.
"""
