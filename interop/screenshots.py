"""Screenshots of `milepost demo --ui`. `cargo xtask pictures` runs this for the picture in the documentation."""

import argparse
import pathlib
import subprocess

from playwright.sync_api import Page, expect

from harness.browser import chromium, looks, tab
from harness.patience import sleep_at_least

# After this time, the warning about the hot partition has its rates.
WARM_UP_MS = 150_000


def each_view(page: Page, folder: pathlib.Path) -> None:
    def keep(view: str) -> None:
        page.mouse.move(0, 0)
        for look in looks(page):
            page.screenshot(path=folder / f"{view}-{look}.png", full_page=True)

    keep("list")
    for group in ("checkout", "image-resizer", "search-indexer", "invoices"):
        page.get_by_role("link", name="milepost").click()
        page.get_by_role("link", name=group).click()
        expect(page.locator(".chart").first).to_be_visible()
        keep(group)
    page.get_by_role("link", name="Plan this fix").click()
    keep("plan")
    page.get_by_role("button", name="Apply this plan").click()
    expect(page.get_by_role("link", name="Undo")).to_be_visible()
    keep("applied")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("milepost", help="the program")
    parser.add_argument("path", type=pathlib.Path, help="a PNG file for the charts, or a folder for each view at each width and theme")
    arguments = parser.parse_args()
    with subprocess.Popen([arguments.milepost, "demo", "--ui"], stdout=subprocess.PIPE, text=True) as demo:
        try:
            assert demo.stdout is not None
            url = demo.stdout.readline().split("ui=")[1].strip()
            with chromium() as browser, tab(browser, scale=1 if arguments.path.is_dir() else 2) as page:
                page.goto(url)
                expect(page.get_by_text("records skipped")).to_be_visible()
                sleep_at_least(WARM_UP_MS / 1000, "the charts need a past")
                if arguments.path.is_dir():
                    each_view(page, arguments.path)
                else:
                    page.emulate_media(color_scheme="dark")
                    page.set_viewport_size({"width": 1366, "height": 722})
                    page.goto(f"{url}/reader?name=checkout")
                    expect(page.locator(".chart")).to_have_count(3)
                    page.screenshot(path=arguments.path)
        finally:
            demo.terminate()


if __name__ == "__main__":
    main()
