"""Makes certificates with openssl."""

from pathlib import Path

from programs import run


def issue(names: list[str], folder: Path, client: str | None = None) -> dict[str, str]:
    """The entries of a Secret with a new certificate. Its authority is `ca.crt` in the folder.

    With the name of a client, the certificate can also log in.
    """
    new = ["env", "-C", folder, "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
    run(*new, "-noenc", "-subj", "/CN=authority", "-keyout", "ca.key", "-out", "ca.crt")
    usage = "extendedKeyUsage=serverAuth" + (",clientAuth" if client else "")
    signed = ["-subj", f"/CN={client or 'pollux'}", "-CA", "ca.crt", "-CAkey", "ca.key"]
    for extension in ("basicConstraints=CA:FALSE", usage, f"subjectAltName={','.join(names)}"):
        signed += ["-addext", extension]
    run(*new, "-noenc", "-keyout", "tls.key", "-out", "tls.crt", *signed)
    return {name: (folder / name).read_text() for name in ("ca.crt", "tls.crt", "tls.key")}
