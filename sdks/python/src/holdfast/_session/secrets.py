"""The secrets that prove that a request owns its lease. The client cannot know which of them has reached the store."""

import os

SECRET_BYTES = 16
MAX_EARLIER_SECRETS = 7


class Secrets:
    def __init__(self) -> None:
        self.current = b""
        # Ordered by age.
        self.earlier: list[bytes] = []
        # This many of `earlier` are older than the last confirmed secret, and matter only until `_outdated_at`.
        self._superseded, self._outdated_at = 0, 0.0

    def add(self, now: float) -> None:
        if self._superseded and now >= self._outdated_at:
            self.earlier, self._superseded = self.earlier[self._superseded :], 0
        if self.current:
            self.earlier.append(self.current)
        self.current = os.urandom(SECRET_BYTES)
        if len(self.earlier) > MAX_EARLIER_SECRETS:
            # Unless it is superseded, the oldest is the last confirmed secret, which the store probably has.
            del self.earlier[0 if self._superseded else 1]
            self._superseded = max(0, self._superseded - 1)

    def confirm(self, outdated_at: float) -> None:
        """Notes that the store has the current secret. A Redis node may keep an earlier one until `outdated_at`."""
        self._superseded, self._outdated_at = len(self.earlier), outdated_at
