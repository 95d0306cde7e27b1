"""The C library inside the static binary: its entry in the SBOM, and the notice that the LGPL requires."""

from dataclasses import dataclass
from pathlib import Path
from platform import freedesktop_os_release

from cyclonedx.model.component import Component
from cyclonedx.model.license import LicenseExpression
from packageurl import PackageURL

from .project import VERSION, run
from .target import Target, host

LICENCE = "LGPL-2.1-or-later"


@dataclass(frozen=True)
class Glibc:
    distribution: str
    package: str
    version: str

    def component(self) -> Component:
        return Component(
            name="glibc",
            version=self.version,
            description="Linked into the static binary",
            bom_ref="glibc",
            licenses=[LicenseExpression(LICENCE)],
            purl=PackageURL("deb", self.distribution, self.package, self.version),
        )

    def notice(self) -> str:
        lines = [
            f"The static binary (npm, wheel, archive) contains the GNU C Library ({LICENCE}), unchanged from",
            f"the package {self.package} {self.version} of {self.distribution}. You may modify it and link Carillon again:",
            f"install your version of it, and run release/static.sh in the source of Carillon {VERSION}.",
            "It also contains parts of libgcc (GPL-3.0-or-later WITH GCC-exception-3.1).",
            "",
            Path("/usr/share/doc/libc6/copyright").read_text(),
            Path("/usr/share/common-licenses/LGPL-2.1").read_text(),
        ]
        return "\n".join(lines)


def linked_for(target: Target) -> Glibc:
    """The library that this machine links."""
    package = "libc6-dev" if target == host() else f"libc6-dev-{target.debian}-cross"
    version = run("dpkg-query", "--show", "--showformat=${Version}\n", package).split()[0]
    return Glibc(freedesktop_os_release()["ID"], package, version)
