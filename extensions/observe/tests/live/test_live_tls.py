"""`conform live --tls` trusts the same certificates on every Python, and says why one fails."""

import socket
import ssl
import subprocess
from contextlib import contextmanager, suppress
from threading import Thread

import pytest

from extensions.observe.tests.support.live_clusters import SECRET, demo, live
from malachi_model.extensions.observe.commands.live_runner import server_tls_context
from malachi_model.extensions.observe.live import frames

CA = "basicConstraints=critical,CA:TRUE"
NODE = "subjectAltName=IP:127.0.0.1"
FLAGS = {
    "3.11": ssl.VERIFY_X509_TRUSTED_FIRST,
    "3.13": ssl.VERIFY_X509_TRUSTED_FIRST | ssl.VERIFY_X509_STRICT | ssl.VERIFY_X509_PARTIAL_CHAIN,
}
"""The verification flags of the default context, by version of Python."""


@pytest.fixture(scope="module")
def made(tmp_path_factory):
    """A folder of certificates, each in one file with its key. No CA has a key usage."""
    folder = tmp_path_factory.mktemp("certificates")

    def openssl(words):
        subprocess.run(["openssl", *words.split()], cwd=folder, check=True, capture_output=True)

    for name, issuer, extension, days in (
        ("root", None, CA, 2),
        ("middle", "root", CA, 2),
        ("node", "root", NODE, 2),
        ("leaf", "middle", NODE, 2),
        ("stranger", None, NODE, 2),
        ("expired", "root", NODE, -1),
        ("elsewhere", "root", "subjectAltName=DNS:other.test", 2),
        ("client-only", "root", f"{NODE}\nextendedKeyUsage=clientAuth", 2),
    ):
        (folder / "extensions").write_text(extension)
        key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key"
        openssl(f"req {key} -subj /CN={name} -out request")
        signer = f"-CA {issuer} -set_serial 1" if issuer else "-signkey key"
        openssl(f"x509 -req -in request {signer} -extfile extensions -days {days} -out cert")
        (folder / name).write_text((folder / "cert").read_text() + (folder / "key").read_text())
    return folder


@pytest.fixture
def over_tls(made, capsys, tmp_path, monkeypatch):
    """Runs the command in the folder of the certificates."""
    monkeypatch.setenv("MALACHI_PASSWORD", SECRET)
    monkeypatch.chdir(made)
    given = ("--user", "app", "--tls", "--seconds", "0.05", "--rate", "400")
    return lambda *more: live(capsys, tmp_path, *given, *more)


@pytest.mark.slow
@pytest.mark.parametrize("python", FLAGS)
@pytest.mark.parametrize(
    ("cert", "ca", "advice"),
    [
        ("node", "root", ""),
        ("leaf", "middle", ""),
        ("node", "middle", "with --ca"),
        ("stranger", "root", "with --ca"),
        ("expired", "root", "check its dates"),
        ("elsewhere", "root", "with --server-name"),
        ("client-only", "root", "issued again"),
    ],
)
def test_a_node_s_certificate_gets_the_same_verdict_with_the_defaults_of_any_python(
    cert, ca, advice, python, made, over_tls, monkeypatch
):
    create = ssl.create_default_context

    def of_that_python(*given, **named):
        context = create(*given, **named)
        context.verify_flags = FLAGS[python]
        return context

    monkeypatch.setattr(ssl, "create_default_context", of_that_python)
    with demo(tls=server_tls_context(made / cert, None)) as cluster:
        code, _, err = over_tls(*cluster.addresses, "--ca", ca)

    assert (code, err.count("\n")) == ((2, 1) if advice else (0, 0)), err
    assert advice in err


def demanding(made, version):
    """The TLS context of a node that wants a client certificate of the CA `root`."""
    context = server_tls_context(made / "node", None)
    context.load_verify_locations(made / "root")
    context.verify_mode, context.maximum_version = ssl.CERT_REQUIRED, ssl.TLSVersion[version]
    context.verify_flags = FLAGS["3.11"]
    return context


@contextmanager
def alerting(context):
    """A server for one connection. Unlike those of asyncio, it sends the alerts of TLS."""

    def serve():
        with server.accept()[0] as plain, suppress(OSError):
            with suppress(ssl.SSLError), context.wrap_socket(plain.dup(), server_side=True) as tls:
                tls.recv(4096)
                tls.sendall(frames.error_frame(1, "invalid_credentials"))
            while plain.recv(4096):  # a reset could overtake the alert
                pass

    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(60)
        thread = Thread(target=serve)
        thread.start()
        yield f"127.0.0.1:{server.getsockname()[1]}"
        thread.join()


@pytest.mark.parametrize("version", ["TLSv1_2", "TLSv1_3"])
@pytest.mark.parametrize(
    ("cert", "words"),
    [
        ("stranger", "rejects the client certificate stranger"),
        ("expired", "rejects the client certificate expired"),
        ("client-only", "refuses the login"),
        (None, "--cert"),
    ],
)
def test_a_node_s_alert_is_explained(cert, words, version, made, over_tls):
    with alerting(demanding(made, version)) as address:
        given = ("--ca", "root", "--timeout", "60", *(("--cert", cert) if cert else ()))
        code, _, err = over_tls(address, *given)

    assert (code, err.count("\n")) == (2, 1)
    assert words in err
    assert ("--cert" in err) == (cert is None)


@pytest.mark.parametrize("version", ["TLSv1_2", "TLSv1_3"])
def test_a_node_that_hangs_up_is_said_to_have_rejected_the_certificate(version, made, over_tls):
    with demo(tls=demanding(made, version)) as cluster:
        code, _, err = over_tls(*cluster.addresses, "--ca", "root", "--cert", "stranger")

    assert code == 2
    assert "the client certificate stranger" in err
    assert "--cert" not in err
