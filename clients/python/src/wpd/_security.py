"""TLS settings, tokens, and the links that a token signs."""

import base64
import ipaddress
import math
import os
import pathlib
import re
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

import grpc

from . import _checks as check
from ._errors import refusal

Token = str | Callable[[], str | Awaitable[str]] | None
TokenFile = str | os.PathLike[str] | None


@dataclass(frozen=True, kw_only=True)
class TLS:
    """Certificates and keys as PEM. Without ca, gRPC's default authorities are trusted."""

    ca: bytes | None = None
    cert: bytes | None = None
    key: bytes | None = field(default=None, repr=False)
    server_name: str | None = None


def credentials(tls: TLS) -> object:
    pems = {"ca": tls.ca, "key": tls.key, "cert": tls.cert}
    for name, pem in pems.items():
        if pem is not None and b"-----BEGIN " not in check.binary(f"TLS.{name}", pem):
            raise ValueError(f"TLS.{name} must be the content of a PEM file")
    if (tls.cert is None) != (tls.key is None):
        raise ValueError("TLS needs both cert and key, or neither")
    return grpc.ssl_channel_credentials(*pems.values())


def is_loopback(address: str) -> bool:
    host = address.rpartition(":")[0].strip("[]")
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def secret_of(token: object) -> str:
    secret = check.instance("token", token, str).strip()
    if not re.fullmatch(r"[!-~]+", secret):
        raise ValueError("token must be one word of printable ASCII")
    return secret


def _first_token(path: pathlib.Path) -> str:
    words = re.sub(r"#.*", "", path.read_text(encoding="utf-8")).split()
    if not words:
        raise ValueError(f"{path} has no token")
    return words[0]


class Tokens:
    """Where a client gets its token: a string, a file, a function, or nowhere."""

    def __init__(self, token: Token, file: TokenFile) -> None:
        if file is not None:
            check.exclusive("token_file", token=token is not None)
        self.is_given = token is not None or file is not None
        self.function = token if callable(token) else None
        self.last = "" if token is None or callable(token) else secret_of(token)
        self._path = None if file is None else pathlib.Path(file).absolute()

    def read_file(self) -> None:
        """While the file is being replaced, it may be missing or empty. The last token then stays."""
        try:
            if self._path:
                self.last = secret_of(_first_token(self._path))
        except (OSError, ValueError) as error:
            if not self.last:
                raise refusal("UNAUTHENTICATED", f"get the token: {error}") from error


def sign_link(secret: str, cluster_id: str, seconds: float, scope: dict[str, str]) -> str:
    """Returns the JWT of a link. The key follows from the secret, and the nodes have only its public half."""
    try:
        import jwt
        from cryptography.hazmat.primitives import hashes, serialization
        from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
        from cryptography.hazmat.primitives.kdf.hkdf import HKDF
    except ImportError as error:
        raise refusal("INVALID", "links need PyJWT and cryptography: install wpd-client[links]") from error
    seed = HKDF(hashes.SHA256(), 32, None, b"wpd link key v1").derive(secret.encode())
    key = Ed25519PrivateKey.from_private_bytes(seed)
    public = key.public_key().public_bytes(serialization.Encoding.Raw, serialization.PublicFormat.Raw)
    header = {"kid": base64.urlsafe_b64encode(public).rstrip(b"=").decode(), "typ": "wpd-link+jwt"}
    return jwt.encode({"aud": cluster_id, "exp": math.ceil(time.time() + seconds), **scope}, key, "EdDSA", header)
