"""Clocks, futures and the background thread. Nothing here knows about locks."""
