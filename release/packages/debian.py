"""The Debian package: binary, systemd units, settings, man page and completions."""

import gzip
from pathlib import Path
from shutil import copytree

from .broker import Broker
from .project import ROOT, SUMMARY, VERSION, put, run

COMPLETIONS = {
    "bash": "bash-completion/completions/carillon",
    "zsh": "zsh/vendor-completions/_carillon",
    "fish": "fish/vendor_completions.d/carillon.fish",
}


def pack(broker: Broker, host_binary: Path, maintainer: str, stage: Path, out: Path) -> None:
    """`host_binary` prints the manuals: the broker may be for another processor."""
    put(stage / "usr/bin/carillon", broker.binary, 0o755)
    for unit in (ROOT / "deploy/systemd").iterdir():
        put(stage / "usr/lib/systemd/system" / unit.name, unit.read_text().replace("/usr/local/bin/", "/usr/bin/"))
    put(stage / "etc/carillon/carillon.toml", ROOT / "deploy/carillon.toml")
    share = stage / "usr/share"
    copytree(broker.notices, share / "doc/carillon")
    put(share / "doc/carillon/copyright", ROOT / "LICENSE-MIT")
    put(share / "man/man1/carillon.1.gz", gzip.compress(run(host_binary, "man").encode(), mtime=0))
    for shell, path in COMPLETIONS.items():
        put(share / path, run(host_binary, "completions", shell))
    control = {
        "Package": "carillon",
        "Version": VERSION,
        "Architecture": broker.target.debian,
        "Maintainer": maintainer,
        "Installed-Size": sum(path.stat().st_size for path in stage.rglob("*")) // 1024,
        # The unit reloads with /bin/kill of procps.
        "Depends": f"libc6 (>= 2.{broker.glibc_minor()}), libgcc-s1, procps",
        "Section": "net",
        "Priority": "optional",
        "Description": f"{SUMMARY}\n Three nodes look like one Redis, and continue when one of them dies.",
    }
    put(stage / "DEBIAN/control", "".join(f"{key}: {value}\n" for key, value in control.items()))
    put(stage / "DEBIAN/conffiles", "/etc/carillon/carillon.toml\n")
    for script in (ROOT / "release/debian").iterdir():
        put(stage / "DEBIAN" / script.name, script, 0o755)
    run("dpkg-deb", "--root-owner-group", "-Zgzip", "-z6", "--build", stage, out)
