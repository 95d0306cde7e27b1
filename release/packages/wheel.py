"""A Python wheel that puts the binary on the PATH. It contains no Python code."""

import sys
from pathlib import Path
from shutil import copytree

from .broker import Broker
from .project import LICENCE, SUMMARY, VERSION, put, run

# On PyPI, `carillon` is another project.
NAME = "carillon-broker"
STEM = f"{NAME.replace('-', '_')}-{VERSION}"

# The static binary needs no C library, so these are the oldest tags that exist for both processors.
SYSTEMS = ["manylinux_2_17", "musllinux_1_1"]


def pack(broker: Broker, stage: Path, out: Path) -> None:
    put(stage / f"{STEM}.data/scripts/carillon", broker.static, 0o755)
    about = stage / f"{STEM}.dist-info"
    copytree(broker.notices, about / "licenses")
    metadata = [
        "Metadata-Version: 2.4",
        f"Name: {NAME}",
        f"Version: {VERSION}",
        f"Summary: {SUMMARY}",
        f"License-Expression: {LICENCE}",
        *(f"License-File: {path.name}" for path in sorted(broker.notices.glob("*LICENSE*"))),
        "Description-Content-Type: text/markdown",
        "",
        "`carillon` starts a node at `redis://localhost:6379`, `carillon dev` a cluster, and `carillon demo` shows a failover.\n",
    ]
    put(about / "METADATA", "\n".join(metadata))
    tags = "".join(f"Tag: py3-none-{system}_{broker.target.processor}\n" for system in SYSTEMS)
    put(about / "WHEEL", f"Wheel-Version: 1.0\nGenerator: carillon\nRoot-Is-Purelib: false\n{tags}")
    run(sys.executable, "-m", "wheel", "pack", "--dest-dir", out, stage)
