"""The blocking client, the asyncio client and what they share."""

from .asynchronous import AsyncClient
from .base import Holder
from .blocking import Client

__all__ = ["AsyncClient", "Client", "Holder"]
