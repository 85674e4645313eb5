"""The times, in seconds, at which a client extends a lease, asks another server and gives the lease up.

With one frozen and one healthy replica, they must leave time for the healthy one to answer.
`docs/internals/clients.md` draws them and links to the limits of that rule.
"""

MIN_INTERVAL = 0.1
MAX_PATIENCE = 3.0
MAX_MARGIN = 0.5


def extension_delay(remaining: float) -> float:
    return remaining / 3


def extension_patience(remaining: float) -> float:
    """Returns how long a server may be silent before the next one is asked too."""
    return min(max(remaining / 4, MIN_INTERVAL), MAX_PATIENCE)


def patience_while_slow(remaining: float, answer_time: float) -> float:
    """Returns the least patience for a first try, so that servers that are all slow do not get each call twice."""
    return min(2 * answer_time, remaining / 2)


def abort_margin(validity: float) -> float:
    """Returns how long before the end of its validity a lease counts as lost."""
    return min(validity / 20, MAX_MARGIN)
