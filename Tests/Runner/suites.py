"""Finds the test targets that a pattern of suites selects, without a build."""

import re
from pathlib import Path

TESTS: Path = Path(__file__).resolve().parents[1]
# A suite has the name of a type in a file with tests, indented if it is within `#if`, or that of a free function.
DECLARATION: re.Pattern[str] = re.compile(
    r"^(?: *(?![\s/]).*\b(?:struct|class|enum|actor|extension)|(?![\s/]).*\bfunc) (\w+)", re.M
)
TEST: re.Pattern[str] = re.compile(r"^\s*@Test\b", re.M)


def selected_targets(pattern: str) -> list[Path]:
    """Their folders. A helper type beside a suite may select a target too many."""
    folders: set[Path] = set()
    for file in TESTS.glob("*/*/**/*.swift"):
        group, target = file.relative_to(TESTS).parts[:2]
        text = file.read_text(encoding="utf-8")
        if TEST.search(text) and any(re.search(pattern, f"{target}.{name}") for name in DECLARATION.findall(text)):
            folders.add(TESTS / group / target)
    return sorted(folders)
