"""Copies the code from the guide programs into the documentation.

Run this with `python3 snippets.py`. The lines between the comments `guide: NAME` and
`end` go into docs/NAME.md, at the end of its "With an SDK" section. Each SDK's README
also gets a complete program in its "A service" section.
"""

import re
import textwrap
from pathlib import Path

SDK = Path(__file__).resolve().parents[2]
DOCS = SDK.parent / "docs"
# The title, language, and program for each code block.
PROGRAMS = [
    ("Python", "python", "python/tests/guides.py"),
    ("TypeScript", "js", "typescript/tests/guides.mjs"),
    ("Go", "go", "go/internal/guides/main.go"),
    ("Java", "java", "java/tests/src/test/java/quorate/guides/Guides.java"),
    ("Rust", "rust", "rust/examples/guides.rs"),
]
# The service that's shown in each SDK's README.
FOLLOWERS = {
    "python": "tests/follower.py",
    "typescript": "tests/follower.mjs",
    "go": "internal/follower/main.go",
    "java": "tests/src/test/java/quorate/guides/Follower.java",
    "rust": "examples/follower.rs",
}
_SERVICE = re.compile(r"(\n## A service\n.*?```\S+\n).*?(?=```)", re.DOTALL)
_SNIPPET = re.compile(r"(#|//) guide: (\S+)\n(.*?)\s*\1 end\n", re.DOTALL)
_SECTION = re.compile(
    r"(\n## With an SDK\n.*?)\*\*Python\*\*.*?(?=\n## |\Z)", re.DOTALL
)


def snippets(program):
    """Return a program's snippets, keyed by page."""
    found = _SNIPPET.findall((SDK / program).read_text())
    return {DOCS / f"{name}.md": textwrap.dedent(code) for _, name, code in found}


def pages():
    """Return the pages that have a "With an SDK" section."""
    return {page for page in DOCS.rglob("*.md") if _SECTION.search(page.read_text())}


def updated(page):
    """Return the page's text with its code brought up to date."""
    blocks = "\n".join(
        f"**{title}**\n\n```{language}\n{snippets(program)[page].expandtabs(4)}\n```\n"
        for title, language, program in PROGRAMS
    )
    return _SECTION.sub(lambda section: section[1] + blocks, page.read_text())


def updated_readme(language):
    """Return the README's text with its service brought up to date."""
    code = (SDK / language / FOLLOWERS[language]).read_text()
    code = code.replace("../dist/index.js", "quorate-client")
    readme = (SDK / language / "README.md").read_text()
    readme, count = _SERVICE.subn(lambda section: section[1] + code, readme)
    assert count == 1
    return readme


if __name__ == "__main__":
    for path in pages():
        path.write_text(updated(path))
    for name in FOLLOWERS:
        (SDK / name / "README.md").write_text(updated_readme(name))
