"""Builds the pages in docs into a searchable site in out/docs/site. Run it with make docs.

The pages link to source files by relative paths, which work in a clone. The repository has no public address, so the site
shows such a link as its text and the file's path. A broken link or anchor fails the build.
"""

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path

DOCS = Path(__file__).resolve().parents[1]
ROOT = DOCS.parent
OUT = ROOT / "out" / "docs"

RELATIVE_LINK = re.compile(r"\[([^][]+)\]\((\.\./[^)#]+)[^)]*\)")
INDEX_ENTRY = re.compile(r"^- \[(.+)\]\((.+\.md)\)$", re.MULTILINE)


def without_source_links(page):
    """Returns the text of a page, with a path in place of each link that leaves docs."""

    def replace(link):
        text = link[1]
        target = (page.parent / link[2]).resolve(strict=True)
        if target.is_relative_to(DOCS):
            return link[0]

        path = f"`{target.relative_to(ROOT)}`"
        return path if text == path else f"{text} ({path})"

    return RELATIVE_LINK.sub(replace, page.read_text())


def navigation():
    """Returns the sections and entries of the index page as Zensical's nav setting."""
    sections = ['{"Overview" = "README.md"}']

    for section in (DOCS / "README.md").read_text().split("\n## ")[1:]:
        heading = section.splitlines()[0]
        entries = [f"{{{json.dumps(title)} = {json.dumps(path)}}}" for title, path in INDEX_ENTRY.findall(section)]
        sections.append(f"{{{json.dumps(heading)} = [{', '.join(entries)}]}}")

    return f"nav = [{', '.join(sections)}]\n"


def main():
    pages = OUT / "pages"
    shutil.rmtree(pages, ignore_errors=True)
    shutil.copytree(DOCS, pages, ignore=shutil.ignore_patterns("site"))
    shutil.copy(DOCS / "site" / "tables.css", pages)
    for page in DOCS.rglob("*.md"):
        (pages / page.relative_to(DOCS)).write_text(without_source_links(page))

    config = (DOCS / "site" / "zensical.toml").read_text()
    (OUT / "zensical.toml").write_text(config + navigation())

    subprocess.run([sys.executable, "-m", "zensical", "build", "--clean", "--strict"], cwd=OUT, check=True)
    print("To read the site, run: python3 -m http.server --bind 127.0.0.1 --directory out/docs/site")


if __name__ == "__main__":
    main()
