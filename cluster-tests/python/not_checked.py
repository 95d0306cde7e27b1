"""A plugin for pytest that passes each skip to ../not-checked.sh. Write its reason as `name: what is missing`."""

import subprocess
from pathlib import Path

import pytest

RECORDER = Path(__file__).resolve().parents[1] / "not-checked.sh"
skips: set[tuple[str, str]] = set()


def pytest_runtest_logreport(report: pytest.TestReport | pytest.CollectReport) -> None:
    if report.skipped:
        text = report.longrepr[2].removeprefix("Skipped: ") if isinstance(report.longrepr, tuple) else "expected to fail"
        name, _, reason = text.partition(": ")
        skips.add((name, reason) if reason else (report.nodeid, text))


def pytest_collectreport(report: pytest.CollectReport) -> None:
    pytest_runtest_logreport(report)


def pytest_sessionfinish(session: pytest.Session) -> None:
    """Records at the end, because fixtures change the environment."""
    for name, reason in sorted(skips):
        if subprocess.run([RECORDER, name, reason]).returncode != 0:
            session.exitstatus = pytest.ExitCode.TESTS_FAILED
