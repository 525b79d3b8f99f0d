"""Copies the code of the guides' programs into the pages: python3 snippets.py

The lines between the comments `guide: NAME` and `end` belong to docs/NAME.md. They end
its section "With an SDK". Each README has a whole program, in its section "A service".
"""

import re
import textwrap
from pathlib import Path

SDK = Path(__file__).resolve().parents[2]
DOCS = SDK.parent / "docs"
# The title of each block, its language, and its program.
PROGRAMS = [
    ("Python", "python", "python/tests/guides.py"),
    ("TypeScript", "js", "typescript/tests/guides.mjs"),
    ("Go", "go", "go/internal/guides/main.go"),
    ("Java", "java", "java/tests/src/test/java/quorate/guides/Guides.java"),
    ("Rust", "rust", "rust/examples/guides.rs"),
]
# The service of each SDK's README.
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
    """Returns the code of a program, by page."""
    found = _SNIPPET.findall((SDK / program).read_text())
    return {DOCS / f"{name}.md": textwrap.dedent(code) for _, name, code in found}


def pages():
    """Returns the pages that have the section."""
    return {page for page in DOCS.rglob("*.md") if _SECTION.search(page.read_text())}


def updated(page):
    """Returns the text of a page with the current code."""
    blocks = "\n".join(
        f"**{title}**\n\n```{language}\n{snippets(program)[page].expandtabs(4)}\n```\n"
        for title, language, program in PROGRAMS
    )
    return _SECTION.sub(lambda section: section[1] + blocks, page.read_text())


def updated_readme(language):
    """Returns the text of an SDK's README with the current service."""
    code = (SDK / language / FOLLOWERS[language]).read_text()
    code = code.replace("../dist/index.js", "quorate")
    readme = (SDK / language / "README.md").read_text()
    readme, count = _SERVICE.subn(lambda section: section[1] + code, readme)
    assert count == 1
    return readme


if __name__ == "__main__":
    for path in pages():
        path.write_text(updated(path))
    for name in FOLLOWERS:
        (SDK / name / "README.md").write_text(updated_readme(name))
