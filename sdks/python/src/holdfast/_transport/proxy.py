"""Reads the proxy variables, by the rules that all clients share.

`urllib.request` finds the proxy, but cannot decide on the exceptions: it knows neither `no_grpc_proxy` nor ranges of
addresses.
"""

import base64
import contextlib
import ipaddress
import os
import re
import urllib.request
from typing import Any, NamedTuple
from urllib.parse import SplitResult, unquote, urlsplit

from .._errors import HoldfastError
from .endpoint import is_local

HOST_AND_PORT = re.compile(r"(\[.*\](?:/\d+)?|[^:]*):(\d+)")


class Proxy(NamedTuple):
    address: str
    headers: dict[str, str]


def proxy_for(url: SplitResult) -> Proxy | None:
    """Returns the proxy for an HTTP address. Its errors omit the setting, which may contain a password."""
    # Not `getproxies`, which also reads the settings of macOS, and so crashes a forked process.
    request: Any = urllib.request
    setting = request.getproxies_environment().get(url.scheme)
    if not setting or is_direct(url.hostname or "", url.port or (443 if url.scheme == "https" else 80)):
        return None
    try:
        proxy = urlsplit(setting if "//" in setting else f"http://{setting}", "http")
        address = proxy.netloc.rpartition("@")[2] + ("" if proxy.port else ":80")
    except ValueError:
        raise HoldfastError(f"invalid proxy: {url.scheme}_proxy must have the form http://host:port") from None
    # Any other scheme asks for a protocol that `http.client` lacks. Plain HTTP instead would expose the password.
    if proxy.scheme != "http":
        raise HoldfastError(
            f"unsupported proxy: {url.scheme}_proxy must begin with http://, because this client cannot use TLS or "
            "SOCKS to reach a proxy; change it, or list the server in no_proxy"
        )
    user = base64.b64encode(unquote(f"{proxy.username}:{proxy.password or ''}").encode()).decode()
    return Proxy(address, {"Proxy-Authorization": f"Basic {user}"} if proxy.username else {})


def is_direct(host: str, port: int, *, is_grpc: bool = False) -> bool:
    """Returns whether a server is reached without a proxy."""
    variables = ["no_grpc_proxy"] * is_grpc + ["no_proxy", "NO_PROXY"]
    entries = next(filter(None, map(os.environ.get, variables)), "").lower().split(",")
    return is_local(host) or any(_matches(entry.strip(), host.lower().strip("[]"), port) for entry in entries)


def _matches(entry: str, host: str, port: int) -> bool:
    if with_port := HOST_AND_PORT.fullmatch(entry):
        if int(with_port[2]) != port:
            return False
        entry = with_port[1]
    if entry == "*":
        return True
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        domain = entry.removeprefix("*.").removeprefix(".").removesuffix(".")
        return domain != "" and f".{host}".removesuffix(".").endswith(f".{domain}")
    with contextlib.suppress(ValueError):
        return address in ipaddress.ip_network(re.sub(r"[\[\]]", "", entry), strict=False)
    return False
