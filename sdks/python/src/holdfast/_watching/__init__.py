"""Watches, which follow the holders of names."""
