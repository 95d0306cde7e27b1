"""The platforms of a release, by the names that each package manager uses."""

import platform
from dataclasses import dataclass

from .project import ReleaseError


@dataclass(frozen=True)
class Target:
    processor: str
    debian: str
    npm: str

    @property
    def triple(self) -> str:
        return f"{self.processor}-unknown-linux-gnu"

    @property
    def npm_package(self) -> str:
        return f"carillon-linux-{self.npm}-gnu"

    def tool(self, name: str) -> str:
        """A program of gcc or binutils for this platform."""
        return name if self == host() else f"{self.processor}-linux-gnu-{name}"


TARGETS = {target.triple: target for target in [Target("x86_64", "amd64", "x64"), Target("aarch64", "arm64", "arm64")]}


def host() -> Target:
    target = TARGETS.get(f"{platform.machine()}-unknown-linux-gnu")
    if target is None or platform.libc_ver()[0] != "glibc":
        raise ReleaseError(f"cannot make packages on {platform.platform()}: use {' or '.join(TARGETS)}")
    return target
