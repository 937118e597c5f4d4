"""Runs docs/access/sign-in.md and each algorithm with PyJWT: `python3 crdt-host/tests/sign_in.py PATH/crdt-host`."""

import datetime
import json
import os
import re
import shlex
import signal
import ssl
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import HTTPServer, SimpleHTTPRequestHandler
from pathlib import Path
from typing import Any

import jwt
import requests
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from launcher import Host, running

PROGRAM = Path(sys.argv[1]).resolve()
GUIDE = (Path(__file__).resolve().parents[2] / "docs/access/sign-in.md").read_text()
CLAIMS = ["--jwt-issuer", "login", "--jwt-audience", "notes", "--jwt-rights", "users/{user}/=write"]


@contextmanager
def host(*options: str, **variables: str) -> Iterator[str]:
    """Runs a host until the end of the block, and yields its address."""
    with running([PROGRAM, "--http", "127.0.0.1:0", *options], env=os.environ | variables) as process:
        yield Host(process).url


def put(address: str, name: str, token: str) -> requests.Response:
    return requests.put(f"{address}/documents/{name}", json=1, headers={"Authorization": f"Bearer {token}"}, timeout=60)


def signed(key: Any, algorithm: str, kid: str | None) -> str:
    claims = {"iss": "login", "aud": ["account", "notes"], "sub": "auth0|123", "exp": time.time() + 600}
    return jwt.encode(claims, key, algorithm, {"kid": kid} if kid else None)


def jwk(key: Any, algorithm: str, **fields: str) -> dict[str, Any]:
    public = key if isinstance(key, bytes) else key.public_key()
    return jwt.get_algorithm_by_name(algorithm).to_jwk(public, as_dict=True) | fields


def check_guide() -> None:
    secret, command = re.search(r"```sh jwt\n(.*?)```", GUIDE, re.DOTALL)[1].replace("\\\n", "").splitlines()
    subprocess.run(["sh", "-ec", secret], check=True)
    example: dict[str, Any] = {}
    exec(re.search(r"```python\n(.*?)```", GUIDE, re.DOTALL)[1], example)
    with host(*shlex.split(command)[1:]) as address:
        token = example["token_for"]("ann", [4])
        expected = {"users/ann/a": 200, "users/bob/a": 404, "boards/4/a": 200, "boards/42/a": 404, "public/a": 403}
        assert {name: put(address, name, token).status_code for name in expected} == expected


def check_algorithms() -> None:
    large = rsa.generate_private_key(65537, 2048)
    keys = {f"{scheme}{bits}": large for scheme in ("RS", "PS") for bits in (256, 384, 512)}
    keys |= {f"HS{bits}": os.urandom(64) for bits in (256, 384, 512)}
    keys |= {"ES256": ec.generate_private_key(ec.SECP256R1()), "ES384": ec.generate_private_key(ec.SECP384R1())}
    keys["EdDSA"] = ed25519.Ed25519PrivateKey.generate()
    others = [
        jwk(large, "RS256", kid="encryption", use="enc"),
        jwk(large, "RS256", kid="wrapping", alg="RSA-OAEP"),
        jwk(ec.generate_private_key(ec.SECP521R1()), "ES512"),
        jwk(large, "RS256", kid="plain"),
    ]
    usable = [jwk(key, name, kid=name, alg=name) for name, key in keys.items()]
    Path("keys.json").write_text(json.dumps({"keys": others + usable}))
    with host(*CLAIMS, "--jwt-keys", "keys.json") as address:

        def status(token: str) -> int:
            return put(address, "users/auth0|123/a", token).status_code

        for name, key in keys.items():
            token = signed(key, name, name)
            forged = signed(key, name, name).rsplit(".", 1)[0] + "." + token.rsplit(".", 1)[1]
            assert [status(token), status(signed(key, name, None)), status(forged)] == [200, 200, 401], name
        assert status(signed(large, "RS256", "plain")) == 200
        for name, kid in [("PS256", "plain"), ("PS256", "RS256"), ("RS256", "encryption"), ("RS256", "wrapping")]:
            assert status(signed(large, name, kid)) == 401, (name, kid)
    with host(*CLAIMS, "--jwt-keys", "keys.json", "--jwt-algorithm", "PS256") as address:
        assert [status(signed(large, name, "plain")) for name in ("PS256", "RS256")] == [200, 401]


def login_claims(application: str) -> dict[str, dict[str, Any]]:
    """Returns the usual claims of each login. A token for another application has another text in `application`."""
    client, project = "CLIENT" + application, "PROJECT" + application
    return {
        "Auth0": {"iss": "https://DOMAIN/", "aud": ["API" + application, "https://DOMAIN/userinfo"], "azp": "CLIENT"},
        "Clerk": {"iss": "https://DOMAIN", "azp": f"https://{application}app.example.org", "sid": "sess_1", "v": 2},
        "Cognito": {"iss": "https://cognito-idp.REGION.amazonaws.com/POOL", "client_id": client, "token_use": "access"},
        "Entra": {"iss": "https://login.microsoftonline.com/TENANT/v2.0", "aud": client, "azp": "page", "ver": "2.0"},
        "Firebase": {"iss": "https://securetoken.google.com/PROJECT", "aud": project, "firebase": {"identities": {}}},
        "Google": {"iss": "accounts.google.com", "aud": client, "azp": client, "email_verified": True},
        "Keycloak": {"iss": "https://DOMAIN/realms/REALM", "aud": [client, "account"], "azp": "CLIENT"},
        "Supabase": {"iss": "https://PROJECT.supabase.co/auth/v1", "aud": "authenticated" + application, "aal": "aal1"},
    }


def check_logins() -> None:
    """Starts a host with the issuers and the audience of each line in the guide, and with keys on this machine."""
    rows = [line.split("|")[1:-1] for line in re.search(r"\| login .*?\n\n", GUIDE, re.DOTALL)[0].splitlines()[2:-1]]
    assert [row[0].strip() for row in rows] == list(login_claims(""))
    large, curve = rsa.generate_private_key(65537, 2048), ec.generate_private_key(ec.SECP256R1())
    with HTTPServer(("127.0.0.1", 0), SimpleHTTPRequestHandler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        for cell, issuers, _, audience, _ in rows:
            name = cell.strip()
            key, algorithm = (curve, "ES256") if name == "Supabase" else (large, "RS256")
            keys = [jwk(key, algorithm, kid="a", use="sig", **({} if name == "Entra" else {"alg": algorithm}))]
            if name == "Keycloak":
                keys.insert(0, jwk(large, "RS256", kid="b", use="enc", alg="RSA-OAEP"))
            Path("login.json").write_text(json.dumps({"keys": keys}))
            options = [f"--jwt-issuer={issuer}" for issuer in re.findall("`(.*?)`", issuers)]
            options += ["--jwt-audience", re.search("`(.*?)`", audience)[1], *CLAIMS[4:]]
            with host(*options, "--jwt-keys", f"http://127.0.0.1:{server.server_port}/login.json") as address:
                own = login_claims("")[name]
                tokens = [(own, 200), (login_claims("other")[name], 401), (own | {"iss": "other"}, 401)]
                if name == "Google":
                    tokens.append((own | {"iss": "https://accounts.google.com"}, 200))
                for claims, expected in tokens:
                    token = jwt.encode(claims | {"sub": "u1", "exp": time.time() + 600}, key, algorithm, {"kid": "a"})
                    assert put(address, "users/u1/a", token).status_code == expected, (name, claims)
        server.shutdown()


def write_certificate(name: str) -> None:
    """Writes a self-signed certificate for localhost, with its key."""
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)])
    now, day = datetime.datetime.now(datetime.UTC), datetime.timedelta(days=1)
    builder = x509.CertificateBuilder(subject, subject, key.public_key(), 1, now - day, now + day)
    builder = builder.add_extension(x509.SubjectAlternativeName([x509.DNSName("localhost")]), critical=False)
    pem = serialization.Encoding.PEM
    private = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    Path(name).write_bytes(builder.sign(key, hashes.SHA256()).public_bytes(pem) + private)


def check_https() -> None:
    key = ec.generate_private_key(ec.SECP256R1())
    Path("jwks.json").write_text(json.dumps({"keys": [jwk(key, "ES256", kid="a")]}))
    write_certificate("login.pem")
    write_certificate("other.pem")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    context.load_cert_chain("login.pem")
    with HTTPServer(("127.0.0.1", 0), SimpleHTTPRequestHandler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        url = f"https://localhost:{server.server_port}/jwks.json"
        Path("store").mkdir()
        Path("store/login.pem").write_text(Path("login.pem").read_text())
        Path("wide.pem").write_text(Path("login.pem").read_text(), encoding="utf-16")
        for options, variables, expected in [
            (["--jwt-ca", "login.pem"], {}, 200),
            (["--jwt-ca", "wide.pem"], {}, 200),
            (["--jwt-ca", "other.pem"], {"SSL_CERT_FILE": "login.pem"}, 503),
            ([], {"SSL_CERT_FILE": "login.pem"}, 200),
            ([], {"SSL_CERT_DIR": "store"}, 200),
            ([], {"SSL_CERT_FILE": "other.pem"}, 503),
        ]:
            with host(*CLAIMS, "--jwt-keys", url, *options, **variables) as address:
                status = put(address, "users/auth0|123/a", signed(key, "ES256", "a")).status_code
                assert status == expected, (options, variables)
        server.shutdown()


signal.signal(signal.SIGALRM, lambda *_: sys.exit("the checks did not finish in two minutes"))
signal.alarm(120)
with tempfile.TemporaryDirectory() as folder:
    os.chdir(folder)
    check_guide()
    check_algorithms()
    check_logins()
    check_https()
print("tokens of PyJWT work with a secret, a file of keys and an address")
