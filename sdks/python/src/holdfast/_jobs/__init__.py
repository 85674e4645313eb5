"""Scheduled jobs and partitions."""
