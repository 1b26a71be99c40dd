"""Differential testing of SQL against PostgreSQL 15. See docs/internals/sqldiff.md."""
