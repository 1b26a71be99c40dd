"""Runs `make check`, `make test` and `make test-all`. See docs/internals/testing.md."""
