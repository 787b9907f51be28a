"""Generates the brokers' peer certificate, and turns TLS on in a running cluster.

A broker's step is 0 without TLS, 1 with peer.tls.migration=accept, 2 with connect, and 3 with TLS only. Two brokers understand each other
if their steps differ by at most 1.
"""

import datetime
from collections.abc import Callable, Mapping
from typing import TypedDict

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

LAST_STEP = 3
VALIDITY = datetime.timedelta(days=3650)
# A host's clock may be behind this machine's.
BACKDATING = datetime.timedelta(days=1)


class State(TypedDict):
    """The output of files/peer_state.py."""

    step: int | None
    has_certificate: bool


def next_step(states: Mapping[str, State | None], own: str) -> int:
    """The step with which the broker `own` starts next. A broker that could not be asked has no state."""
    steps = {name: state["step"] for name, state in states.items() if state and state["step"] is not None}
    if not steps or len(states) == 1:
        return LAST_STEP
    all_have_reached = min(steps.values()) if all(states.values()) else min(steps.values()) - 1
    return min(LAST_STEP, max(1, all_have_reached + 1, max(steps.values()) - 1, steps.get(own, 0)))


def new_key_store(name: str) -> str:
    """A key, its certificate and their CA, as PEM. The CA's key is not kept, so nothing can sign another certificate that joins."""
    now = datetime.datetime.now(datetime.UTC)
    ca_key, key = ec.generate_private_key(ec.SECP256R1()), ec.generate_private_key(ec.SECP256R1())
    issuer, subject = (x509.Name.from_rfc4514_string(f"CN={text}") for text in ("Corelog peer CA", name))

    def certificate(owner: x509.Name, its_key: ec.EllipticCurvePrivateKey, is_ca: bool) -> x509.CertificateBuilder:
        builder = x509.CertificateBuilder(
            issuer, owner, its_key.public_key(), x509.random_serial_number(), now - BACKDATING, now + VALIDITY
        )
        return builder.add_extension(x509.BasicConstraints(is_ca, None), critical=True)

    purposes = x509.ExtendedKeyUsage([x509.OID_SERVER_AUTH, x509.OID_CLIENT_AUTH])
    own = certificate(subject, key, is_ca=False).add_extension(purposes, critical=False)
    own = own.add_extension(x509.SubjectAlternativeName([x509.DNSName(name)]), critical=False)
    pem = serialization.Encoding.PEM
    chain = [builder.sign(ca_key, hashes.SHA256()).public_bytes(pem) for builder in (own, certificate(issuer, ca_key, is_ca=True))]
    return b"".join([key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()), *chain]).decode()


def authority(key_store: str) -> str:
    return key_store[key_store.rindex("-----BEGIN CERTIFICATE-----") :]


class FilterModule:
    def filters(self) -> dict[str, Callable[..., object]]:
        return {"corelog_next_peer_step": next_step, "corelog_new_key_store": new_key_store, "corelog_authority": authority}
