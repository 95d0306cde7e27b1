"""The crates inside the broker, as a CycloneDX SBOM and as the texts of their licences."""

import json
import re
from collections import defaultdict
from dataclasses import dataclass, field
from pathlib import Path

from cyclonedx.model.bom import Bom
from cyclonedx.model.component import Component, ComponentType
from cyclonedx.model.license import LicenseExpression
from cyclonedx.output.json import JsonV1Dot5
from packageurl import PackageURL

from .project import LICENCE, VERSION, run
from .target import Target

# The binary, and the module for Node.js.
PRODUCTS = ["carillon", "carillon-node"]
LICENCE_FILE = re.compile(r"(licen[cs]e|copying|copyright|notice)(?!.*\.rs$)", re.IGNORECASE)


@dataclass(eq=False)
class Crate:
    name: str
    version: str
    licence: str
    authors: list[str]
    folder: Path
    is_ours: bool
    dependencies: set["Crate"] = field(default_factory=set)


def crates(target: Target) -> list[Crate]:
    """`cargo tree` selects them, because `cargo metadata` includes the features that only tests use."""
    metadata = json.loads(run("cargo", "metadata", "--locked", "--format-version=1", "--filter-platform", target.triple))
    known = {
        (package["name"], package["version"]): Crate(
            name=package["name"],
            version=package["version"],
            # Older crates separate alternatives with a slash.
            licence=re.sub(r"\s*/\s*", " OR ", package["license"] or ""),
            authors=package["authors"],
            folder=Path(package["manifest_path"]).parent,
            is_ours=package["source"] is None,
        )
        for package in metadata["packages"]
    }
    selection = [f"--target={target.triple}", "--edges=normal,no-proc-macro", *(f"--package={name}" for name in PRODUCTS)]
    tree = run("cargo", "tree", "--locked", "--prefix=depth", "--color=never", *selection)
    used = set()
    path: list[Crate] = []
    for depth, name, version in re.findall(r"^(\d+)(\S+) v(\S+)", tree, re.MULTILINE):
        crate = known[name, version]
        del path[int(depth) :]
        if path:
            path[-1].dependencies.add(crate)
        path.append(crate)
        used.add(crate)
    return sorted(used, key=lambda crate: (crate.name, crate.version))


def sbom(crates: list[Crate], glibc: Component) -> str:
    components = {
        crate: Component(
            name=crate.name,
            version=crate.version,
            bom_ref=f"{crate.name}@{crate.version}",
            licenses=[LicenseExpression(crate.licence)],
            # A package URL would name a crate on crates.io.
            purl=None if crate.is_ours else PackageURL("cargo", name=crate.name, version=crate.version),
        )
        for crate in crates
    }
    bom = Bom(components=[glibc, *components.values()])
    release = Component(
        name="Carillon", version=VERSION, type=ComponentType.APPLICATION, bom_ref="release", licenses=[LicenseExpression(LICENCE)]
    )
    bom.metadata.component = release
    bom.register_dependency(release, [glibc, *(components[crate] for crate in crates if crate.name in PRODUCTS)])
    for crate, component in components.items():
        bom.register_dependency(component, [components[other] for other in crate.dependencies])
    return JsonV1Dot5(bom).output_as_string(indent=2)


def licences(crates: list[Crate]) -> str:
    """Each text once, after the crates that have it. Subfolders count: they hold C libraries such as jemalloc."""
    users = defaultdict(list)
    for crate in crates:
        if crate.is_ours:
            continue
        title = f"{crate.name} {crate.version} ({crate.licence})"
        files = sorted(path for path in crate.folder.rglob("*") if LICENCE_FILE.match(path.name) and path.is_file())
        for path in files:
            users[path.read_text("utf-8", "replace").strip()].append(f"{title}: {path.relative_to(crate.folder)}")
        if not files:
            users["These crates name their licences and contain no text of them."].append(", ".join([title, *crate.authors]))
    sections = ["\n".join(["=" * 80, *titles, "", text, ""]) for text, titles in users.items()]
    return "\n".join(["Carillon contains Rust's standard library (MIT OR Apache-2.0) and these crates.\n", *sections])
