"""The checksums and the SBOM."""

import json
from pathlib import Path

from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator

from packages.project import VERSION, run
from packages.target import host


def test_every_file_has_a_correct_checksum(packages: Path) -> None:
    files = [path.relative_to(packages) for path in packages.rglob("carillon*")]
    checked = run("sha256sum", "--check", "SHA256SUMS", cwd=packages, env={"LC_ALL": "C"})
    assert set(checked.splitlines()) == {f"{path}: OK" for path in files}


def test_the_sbom_is_valid_and_lists_only_shipped_crates(packages: Path) -> None:
    text = (packages / f"carillon-{VERSION}-{host().triple}.cdx.json").read_text()
    assert JsonStrictValidator(SchemaVersion.V1_5).validate_str(text) is None
    names = {component["name"] for component in json.loads(text)["components"]}
    assert names >= {"openraft", "ring", "napi", "glibc", "tikv-jemalloc-sys"}
    assert not names & {"proptest", "redis", "syn"}
