"""Limits overlapping calls: retries of a lease extension or release that start while an earlier try is unanswered.

A client can thus bypass one frozen server, but cannot flood servers that are all slow. All SDKs follow this rule.
"""

from .._runtime.clock import Stopwatch

# Behind a balancer, each try may reach a frozen replica again, so an extension can need a dozen tries.
CAPACITY = 16
PER_PROMPT_ANSWER = 2
PER_SECOND = 1 / 3


class OverlapBudget:
    """A token bucket that stays full while some server answers in time, and runs out when none does."""

    def __init__(self) -> None:
        self._left: float = CAPACITY
        self._counted = Stopwatch()

    def take(self) -> bool:
        """Returns whether one more overlapping call may start."""
        counted, self._counted = self._counted, Stopwatch()
        self._add(PER_SECOND * counted.until(self._counted))
        if self._left < 1:
            return False
        self._left -= 1
        return True

    def note_prompt_answer(self) -> None:
        self._add(PER_PROMPT_ANSWER)

    def _add(self, count: float) -> None:
        self._left = min(self._left + count, CAPACITY)
