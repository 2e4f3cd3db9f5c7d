"""Layouts: records that take several lines - documents, tables, exports - whoever wrote them."""
