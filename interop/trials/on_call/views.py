"""Saves what the page, the metrics and the terminal show, for a person to compare with the truth."""

import html
import tempfile
import time

from playwright.sync_api import Page

from harness.browser import chromium, tab
from harness.cli import Cli
from harness.team import Ui
from trials.on_call import plan
from trials.on_call.world import World

LIMIT_FLAGS = [f"--lag-limit={limit}" for limit in plan.LAG_LIMITS]
COLUMNS = (80, 120)
WATCH_ROWS = 90
WATCH_SECONDS = 15
OUTPUT_ROWS = 1000
SHOWN_GROUPS = ("crash-loop", "dead-listener", "too-slow", "held-by-transaction", "added-partition-left-out", "transactional-closings")


def log_findings(world: World, ui: Ui) -> None:
    series = [name for name, value in ui.metrics().items() if name.startswith("milepost_finding{") and value]
    world.log("findings", page=ui.request("GET /api/findings")[1], metrics=series)


def save_command(world: World, cli: Cli, name: str, columns: int, arguments: list[str], variables: dict[str, str]) -> None:
    is_watch = "watch" in arguments
    screen = cli.screen(*arguments, width=columns, height=WATCH_ROWS if is_watch else OUTPUT_ROWS, **variables)
    if is_watch:
        screen.until("billing")
        deadline = time.monotonic() + WATCH_SECONDS
        while time.monotonic() < deadline:
            screen.read(1)
        while screen.read(0.05):
            pass
        text = screen.text()
        screen.type("q")
        code = screen.ended()
    else:
        code = screen.ended()
        # The screen would cut off long lines, which a real terminal wraps.
        screen.width = max(column for _, column in screen.cells) + 1
        text = screen.text()
    (world.folder / f"{name}-{columns}.txt").write_text(text.rstrip() + "\n")
    world.log("events", event=f"{name} at {columns} columns exits with {code}")


def save_terminals(world: World, cli: Cli) -> None:
    doctor = ["doctor", *LIMIT_FLAGS]
    commands = {"doctor": doctor, "watch": ["group", "watch", "--all"], "describe": ["group", "describe", *SHOWN_GROUPS]}
    for columns in COLUMNS:
        for name, arguments in commands.items():
            world.attempt(name, save_command, world, cli, name, columns, arguments, {})
        with tempfile.TemporaryDirectory() as empty:
            name = "doctor-without-state"
            world.attempt(name, save_command, world, cli, name, columns, doctor, {"XDG_DATA_HOME": empty})


def save_pictures(world: World, ui: Ui) -> None:
    def save_route(page: Page, name: str, route: str) -> None:
        page.goto(ui.addresses["ui"] + route)
        page.screenshot(path=world.folder / f"page-{name}.png", full_page=True)

    routes = {"list": "/", "findings": "/findings"} | {group: f"/reader?name={group}" for group in SHOWN_GROUPS}
    with chromium() as browser, tab(browser) as page:
        for name, route in routes.items():
            world.attempt(f"picture of {name}", save_route, page, name, route)

        page.goto("about:blank")
        for columns in COLUMNS:
            style = f"width: {columns}ch; padding: 1ch; white-space: break-spaces; line-break: anywhere; background: #111; color: #ddd"
            for path in world.folder.glob(f"*-{columns}.txt"):
                page.set_content(f'<pre style="{style}">{html.escape(path.read_text())}</pre>')
                page.locator("pre").screenshot(path=path.with_suffix(".png"))
