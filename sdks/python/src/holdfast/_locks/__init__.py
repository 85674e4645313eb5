"""Locks, their leases and leader election."""
