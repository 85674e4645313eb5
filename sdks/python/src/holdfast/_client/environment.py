"""Reads a client's settings from the environment variables of the `holdfast` command."""

import json
import os
import re
from collections.abc import Callable, Sequence
from pathlib import Path

from .._records.encoding import MAX_NAME_BYTES, UNSTORABLE
from .._transport.endpoint import Tls
from .._transport.servers import DEFAULT_SERVER, GRPC_ADDRESS, HTTP_ADDRESS, is_exposed

BOOLEANS = dict.fromkeys(("true", "1", "yes", "on"), True) | dict.fromkeys(("false", "0", "no", "off"), False)
HOST_AND_PORT = re.compile(r"[^/]+:\d+")
STRAY = re.compile(r"""^[\s"'\ufeff]+|[\s"'\ufeff]+$""")


def read_servers(*, uses_tls: bool) -> Sequence[str]:
    """Prefers the HTTP addresses, because `HOLDFAST_SERVER` must have the gRPC port for the command."""
    for variable, scheme, example in (
        ("HOLDFAST_HTTP_SERVER", "https://" if uses_tls else "http://", "http://localhost:7422"),
        ("HOLDFAST_SERVER", "", "localhost:7420"),
    ):
        if text := _read(variable):
            entries = filter(None, map(str.strip, text.split(",")))
            addresses = list(dict.fromkeys(_with_scheme(entry, scheme) for entry in entries))
            forms = [HTTP_ADDRESS] if scheme else [HTTP_ADDRESS, GRPC_ADDRESS]
            if not addresses or not all(any(form.fullmatch(address) for form in forms) for address in addresses):
                raise ValueError(f"invalid {variable}: give addresses such as {example}, separated by commas")
            if uses_tls and any(address.startswith("http://") for address in addresses):
                raise ValueError(f"invalid {variable}: TLS is set, so each address must begin with https://")
            return addresses
    return [DEFAULT_SERVER]


def _with_scheme(address: str, default: str) -> str:
    if HOST_AND_PORT.fullmatch(address):
        return default + address
    return re.sub("(?i)^https?://", lambda scheme: scheme[0].lower(), address)


def read_namespace() -> str:
    """Refuses stray characters, because trimming them would separate this client from those that already run."""
    namespace = _read("HOLDFAST_NAMESPACE") or "default"
    if UNSTORABLE.search(namespace) or len(namespace.encode()) > MAX_NAME_BYTES:
        raise ValueError(f"invalid HOLDFAST_NAMESPACE: give at most {MAX_NAME_BYTES} bytes without control characters")
    if (meant := STRAY.sub("", namespace)) != namespace:
        used, other = (json.dumps(text, ensure_ascii=False) for text in (namespace, meant or "default"))
        raise ValueError(
            f"invalid HOLDFAST_NAMESPACE: {used} has blanks or quotes around it, so it shares no locks with {other}. "
            "To keep this namespace, pass it as namespace=. To change it, stop all its clients first; "
            "the new namespace does not see their records"
        )
    return namespace


def read_tls(wanted: bool | None) -> Tls | bool | None:
    """`wanted` overrides `HOLDFAST_TLS`. Without either, any of the other variables implies TLS."""
    if wanted is None and (text := _read("HOLDFAST_TLS")) and (wanted := BOOLEANS.get(text.lower())) is None:
        raise ValueError("invalid HOLDFAST_TLS: give true or false")
    if wanted is False:
        return False
    ca, cert, key = map(_read_pem_path, ("HOLDFAST_CA", "HOLDFAST_CLIENT_CERT", "HOLDFAST_CLIENT_KEY"))
    if (cert is None) != (key is None):
        raise ValueError("invalid HOLDFAST_CLIENT_CERT and HOLDFAST_CLIENT_KEY: set both, or neither")
    tls = Tls(ca=ca, cert=cert, key=key, server_name=_read("HOLDFAST_TLS_SERVER_NAME"))
    return wanted if tls == Tls() else tls


def read_token(addresses: Sequence[str], tls: Tls | bool | None) -> str | Callable[[], str] | None:
    """A file is read again for each call, so that its token can be rotated."""
    token, path = _read("HOLDFAST_ACCESS_TOKEN"), _read_path("HOLDFAST_ACCESS_TOKEN_FILE")
    if token and path:
        raise ValueError("invalid token: set HOLDFAST_ACCESS_TOKEN or HOLDFAST_ACCESS_TOKEN_FILE, not both")
    if not token and not path:
        return None
    variable = "HOLDFAST_ACCESS_TOKEN_FILE" if path else "HOLDFAST_ACCESS_TOKEN"
    text = (Path(path).read_text(errors="replace") if path else token or "").strip()
    if not text or not all("!" <= character <= "~" for character in text):
        raise ValueError(f"invalid {variable}: a token consists of printable ASCII characters without spaces")
    if tls is None and is_exposed(addresses):
        raise ValueError(f"token without TLS: with {variable}, set HOLDFAST_TLS to true, or to false for plain text")
    return Path(path).read_text if path else token


def _read(variable: str) -> str | None:
    return os.environ.get(variable) or None


def _read_path(variable: str) -> str | None:
    """The error omits the value, which may be the secret itself."""
    if (path := _read(variable)) and not (os.path.isfile(path) and os.access(path, os.R_OK)):
        raise ValueError(f"invalid {variable}: give the path of a readable file")
    return path


def _read_pem_path(variable: str) -> str | None:
    if (path := _read_path(variable)) and b"-----BEGIN " not in Path(path).read_bytes():
        raise ValueError(f"invalid {variable}: its file is not in PEM format")
    return path
