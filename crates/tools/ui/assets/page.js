/* global document, window, location, history, matchMedia, getSelection, DOMParser, Element */
/* global HTMLElement, HTMLAnchorElement, HTMLButtonElement, HTMLInputElement, HTMLSelectElement */
// Keeps a view up to date, and adds keys, local times, the date picker and the theme.
"use strict";

const root = document.documentElement;
const savedTheme = localStorage.getItem("theme");
if (savedTheme) root.dataset.theme = savedTheme;

/** A request that takes longer counts as failed. */
const TIMEOUT_MS = 10_000;

let isPaused = false;
let shownAt = Date.now();
/** Counts requests, so that a late answer does not replace a newer one. */
let asked = 0;

/** Names the zone, because the sentences beside it have UTC. @param {number} ms */
function localTime(ms) {
  const time = new Date(ms);
  const isToday = time.toDateString() === new Date().toDateString();
  const day = isToday ? "" : `${time.toLocaleDateString(undefined, { dateStyle: "medium" })} `;
  return day + time.toLocaleTimeString(undefined, { hourCycle: "h23", timeZoneName: "short" });
}

/** @param {ParentNode} part */
function localise(part) {
  for (const time of part.querySelectorAll("time")) {
    time.title = time.textContent ?? "";
    time.textContent = localTime(Date.parse(time.dateTime));
  }
  for (const zone of part.querySelectorAll("[data-zone]")) {
    zone.textContent = ` (${Intl.DateTimeFormat().resolvedOptions().timeZone})`;
  }
  const up = part.querySelector("#up");
  if (up) up.setAttribute("href", `./${sessionStorage.getItem("list-query") ?? ""}`);
}

/** Lets Esc and the link Overview return to the filter, the order and the scroll position of the list. */
function rememberList() {
  if (!document.getElementById("search")) return;
  const isReturn = sessionStorage.getItem("is-returning") && sessionStorage.getItem("list-query") === location.search;
  if (isReturn) window.scrollTo(0, Number(sessionStorage.getItem("list-scroll")));
  sessionStorage.removeItem("is-returning");
  window.addEventListener("pagehide", () => {
    sessionStorage.setItem("list-query", location.search);
    sessionStorage.setItem("list-scroll", String(window.scrollY));
  });
}

/**
 * Changes `shown` until it equals `fresh`. What stays keeps its focus, its typed text and its open state.
 * @param {Node} shown
 * @param {Node} fresh
 */
function update(shown, fresh) {
  if (shown.isEqualNode(fresh)) return;
  if (shown.nodeName !== fresh.nodeName || !(shown instanceof Element && fresh instanceof Element)) {
    shown.parentNode?.replaceChild(fresh, shown);
    return;
  }
  for (const name of shown.getAttributeNames()) {
    if (name !== "open" && !fresh.hasAttribute(name)) shown.removeAttribute(name);
  }
  for (const { name, value } of fresh.attributes) {
    if (name !== "open" && shown.getAttribute(name) !== value) shown.setAttribute(name, value);
  }
  // Its content comes from charts.js.
  if (shown.hasAttribute("data-drawn")) return;
  const [old, wanted] = [[...shown.childNodes], [...fresh.childNodes]];
  wanted.forEach((child, index) => {
    const present = old[index];
    if (present) update(present, child);
    else shown.append(child);
  });
  old.slice(wanted.length).forEach((child) => child.remove());
}

/** @param {string} reason Why the view is not live; empty if it is. */
function showAge(reason) {
  const notice = document.getElementById("offline");
  if (!notice) return;
  notice.hidden = !reason;
  notice.textContent = reason && `${reason} This view is ${Math.round((Date.now() - shownAt) / 1000)}s old.`;
  root.classList.toggle("offline", Boolean(reason));
}

async function refresh() {
  const own = ++asked;
  try {
    const response = await fetch(location.href, { signal: AbortSignal.timeout(TIMEOUT_MS), redirect: "manual" });
    // A proxy redirects to its login when a session has ended.
    if (response.status === 401 || response.type === "opaqueredirect") return location.reload();
    if (!response.ok) return showAge(`milepost answers with status ${response.status}.`);
    const fresh = new DOMParser().parseFromString(await response.text(), "text/html").querySelector("main");
    const shown = document.querySelector("main");
    if (own !== asked || !fresh || !shown) return;
    const link = document.activeElement?.closest("tbody a")?.getAttribute("href");
    localise(fresh);
    update(shown, fresh);
    document.dispatchEvent(new Event("refreshed"));
    // The focus follows its reader when lines change places.
    if (link) rowLinks().find((one) => one.getAttribute("href") === link)?.focus({ preventScroll: true });
    shownAt = Date.now();
    showAge("");
  } catch {
    showAge("milepost does not answer.");
  }
}

/** The pause follows the time between two polls, which is longer for a large cluster. */
async function keepLive() {
  for (let pauseMs; (pauseMs = Number(document.querySelector("main")?.dataset.refreshMs)); ) {
    await new Promise((resolve) => setTimeout(resolve, pauseMs));
    if (isPaused) showAge("Paused.");
    else if (!document.hidden) await refresh();
  }
  // The view of a change stands still once it has its result.
  document.getElementById("pause")?.remove();
}

/** @returns {HTMLAnchorElement[]} */
function rowLinks() {
  return [...document.querySelectorAll("tbody th a")].filter((link) => link instanceof HTMLAnchorElement);
}

/** @param {KeyboardEvent} event */
function onKey(event) {
  const { target, key } = event;
  if (event.ctrlKey || event.metaKey || event.altKey || !(target instanceof HTMLElement)) return;
  const isTyping = target.matches("input, select");
  const links = rowLinks();
  const index = links.findIndex((link) => link === target);
  const mayUseArrows = index >= 0 || target.matches("[type=search]");
  if (key === "Escape") {
    if (isTyping) target.blur();
    else (document.getElementById("back") ?? document.getElementById("up"))?.click();
    return;
  }
  if (key === "/" && !isTyping) document.querySelector("input")?.focus();
  else if ((key === "j" && !isTyping) || (key === "ArrowDown" && mayUseArrows)) links[index + 1]?.focus();
  else if ((key === "k" && !isTyping) || (key === "ArrowUp" && mayUseArrows)) links[index - 1]?.focus();
  else return;
  event.preventDefault();
}

/** @param {MouseEvent} event */
async function onClick({ target }) {
  if (target instanceof Element && target.id === "up") sessionStorage.setItem("is-returning", "yes");
  if (!(target instanceof HTMLButtonElement)) return;
  if (target.id === "theme") {
    const isDark = root.dataset.theme ? root.dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
    root.dataset.theme = isDark ? "light" : "dark";
    localStorage.setItem("theme", root.dataset.theme);
  } else if (target.id === "pause") {
    isPaused = !isPaused;
    target.textContent = isPaused ? "Resume" : "Pause";
  } else if (target.matches(".copy") && target.previousElementSibling) {
    // Without HTTPS there is no clipboard, and the selection is the next best.
    getSelection()?.selectAllChildren(target.previousElementSibling);
    await navigator.clipboard?.writeText(target.previousElementSibling.textContent ?? "");
  }
}

/** Writes the picked time into the target of a move, with the offset that the browser's time zone had then. */
function fillTarget() {
  const [time, kind, target] = ["#picked-time", "#picked-kind", "[name=to]"].map((selector) => document.querySelector(selector));
  if (!(time instanceof HTMLInputElement && kind instanceof HTMLSelectElement && target instanceof HTMLInputElement) || !time.value) return;
  const offset = new Date(time.value).toTimeString().slice(12, 17);
  target.value = `${kind.value}${time.value}${offset.slice(0, 3)}:${offset.slice(3)}`;
}

/** @param {Event} event */
function onInput({ target }) {
  if (target instanceof Element && target.closest(".picker")) fillTarget();
  if (!(target instanceof HTMLInputElement) || target.type !== "search") return;
  const address = new URL(location.href);
  address.searchParams.delete("page");
  if (target.value) address.searchParams.set("q", target.value);
  else address.searchParams.delete("q");
  history.replaceState(null, "", address);
  void refresh();
}

document.addEventListener("DOMContentLoaded", () => {
  localise(document);
  rememberList();
  document.addEventListener("keydown", onKey);
  document.addEventListener("click", (event) => void onClick(event));
  document.addEventListener("input", onInput);
  // A zoom changes the address without loading the page.
  window.addEventListener("popstate", () => void (document.getElementById("plot") && refresh()));
  void keepLive();
});
