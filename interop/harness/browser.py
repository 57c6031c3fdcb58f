"""A real Chromium, and the check of accessibility."""

import contextlib
import functools
import pathlib
import shutil
import subprocess
from collections.abc import Iterator
from typing import Literal

from playwright.sync_api import Browser, Page, expect, sync_playwright

from harness.patience import PATIENCE_SECONDS
from harness.systems import install

CHROMIUM = shutil.which("chromium") or shutil.which("chromium-browser")
AXE = "axe-core@4.14.1"
# A phone, a tablet and a laptop.
WIDTHS = (390, 820, 1440)
Theme = Literal["light", "dark"]
THEMES: tuple[Theme, ...] = ("light", "dark")


@contextlib.contextmanager
def chromium() -> Iterator[Browser]:
    expect.set_options(timeout=PATIENCE_SECONDS * 1000)
    with sync_playwright() as playwright:
        # It resolves no name but this machine's, so it reaches no other.
        flags = ["--disable-gpu", "--disable-quic", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost"]
        with contextlib.closing(playwright.chromium.launch(executable_path=CHROMIUM, args=flags)) as browser:
            yield browser


@contextlib.contextmanager
def tab(browser: Browser, scale: int = 1, zone: str | None = None, has_touch: bool = False) -> Iterator[Page]:
    """A page with cookies of its own. It fails at the end if a script threw, opened a dialog, or broke the security policy."""
    context = browser.new_context(
        viewport={"width": WIDTHS[-1], "height": 900},
        device_scale_factor=scale,
        ignore_https_errors=True,
        timezone_id=zone,
        has_touch=has_touch,
    )
    with contextlib.closing(context):
        context.set_default_timeout(PATIENCE_SECONDS * 1000)
        page = context.new_page()
        faults: list[str] = []
        page.on("pageerror", lambda error: faults.append(str(error)))
        page.on("dialog", lambda dialog: faults.append(dialog.message))
        page.on("console", lambda message: faults.append(message.text) if "Content Security Policy" in message.text else None)
        yield page
        assert not faults


def looks(page: Page) -> Iterator[str]:
    """Shows the present view at each width and in each theme, and yields a name for each."""
    for width in WIDTHS:
        page.set_viewport_size({"width": width, "height": 900})
        for theme in THEMES:
            page.emulate_media(color_scheme=theme)
            yield f"{width}-{theme}"


@functools.cache
def axe() -> str:
    def make(folder: pathlib.Path) -> None:
        flags = ["--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error"]
        subprocess.run(["npm", "install", "--prefix", str(folder), *flags, AXE], check=True)

    return (install.once("axe", AXE, make) / "node_modules" / "axe-core" / "axe.min.js").read_text()


def barriers(page: Page) -> list[str]:
    """What axe finds in the present view, and whether the view is wider than its window."""
    if not page.evaluate("'axe' in window"):
        page.evaluate(axe())
    violations = page.evaluate("axe.run({preload: false, resultTypes: ['violations']}).then((result) => result.violations)")
    found = [f"{one['impact']} {one['id']}: {node['html'][:200]} {node['failureSummary']}" for one in violations for node in one["nodes"]]
    is_wide = page.evaluate("document.documentElement.scrollWidth > innerWidth")
    return found + ["the view scrolls sideways"] * is_wide
