"""Pieces of SQL text for `postgres.fence` and `postgres.once`."""

import re

# The SQL functions see this setting only inside a transaction, and refuse to run without it. It must be a
# statement of its own: statements that are sent together share a transaction even in autocommit.
MARK_TRANSACTION = "set local holdfast.guard = 'on'"


def literal(text: str) -> str:
    """Quotes text without parameters, whose style differs between drivers, and without any of their placeholders."""
    return "E'" + re.sub(r"[^A-Za-z0-9_ ./-]", lambda match: f"\\U{ord(match[0]):08x}", text) + "'"
