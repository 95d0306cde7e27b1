"""The archive for machines without a package manager."""

from pathlib import Path
from shutil import copytree

from .broker import Broker
from .project import ROOT, VERSION, put, run


def pack(broker: Broker, stage: Path, out: Path) -> None:
    name = f"carillon-{VERSION}-{broker.target.triple}"
    copytree(broker.notices, stage / name)
    put(stage / name / "carillon", broker.static, 0o755)
    for path in [ROOT / "deploy/carillon.toml", *(ROOT / "deploy/systemd").iterdir(), ROOT / "CHANGELOG.md"]:
        put(stage / name / path.name, path)
    run("tar", "--create", "--gzip", "--owner=0", "--group=0", "--sort=name", "--file", out / f"{name}.tar.gz", name, cwd=stage)
