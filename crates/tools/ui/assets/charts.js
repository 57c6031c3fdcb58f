/* global document, window, location, history, Element, ResizeObserver */
// Draws the charts of a consumer group from the element #chart-data, and adds the cursor, the zoom and the offer to go back.
// Names and messages reach the page only through textContent.

/** @typedef {(number | null)[]} Series One value for each column; null is unknown. */
/** @typedef {{lag: Series, written: Series, read: Series, isPartial: boolean[], name: string, related: string, offlineSince?: number}} Row */
/** @typedef {{times: number[], kind: string, label: string, message: string}} Mark */
/** @typedef {ReturnType<typeof readData>} Data */
/** @typedef {{name: string, values: Series, isPartial?: boolean[]}} Line A partial value is a lower bound. */

const SECOND = 1000;
const MINUTE = 60 * SECOND;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;
const TIME_STEPS = [
  ...[1, 2, 5, 10, 15, 30].map((count) => count * SECOND),
  ...[1, 2, 5, 10, 15, 30].map((count) => count * MINUTE),
  ...[1, 2, 3, 6, 12].map((count) => count * HOUR),
  ...[1, 2, 7, 14, 28].map((count) => count * DAY),
];
const ZOOM_MIN_MS = 10 * SECOND;
/** A smaller lag never gets the darkest colour, so that a healthy group looks pale. */
const HEAT_MIN = 100;

// Lengths in pixels.
const NARROW = 760;
const MARKS_HEIGHT = 22;
const TITLE_HEIGHT = 35;
const CHART_HEIGHT = 96;
const HEAT_HEIGHT = 168;
const ROW_HEIGHT_MAX = 24;
const CHARACTER_WIDTH = 6.6;
const DRAG_MIN = 6;
const OFFLINE_WIDTH_MIN = 6;

const plot = /** @type {HTMLElement} */ (document.getElementById("plot"));

/** @param {string} text @returns {Series} */
function readSeries(text = "") {
  return text.split(",").map((number) => (number ? Number(number) : null));
}

/** `padding` has the empty columns before the first sample. @param {HTMLElement} element @param {null[]} padding @returns {Row} */
function readRow({ dataset, children }, padding) {
  const [name, related] = [...children].map((child) => child.textContent ?? "");
  const isPartial = [...padding, ...(dataset.partial ?? "")].map((flag) => flag === "1");
  const [lag, written, read] = [dataset.lag, dataset.written, dataset.read].map((text) => [...padding, ...readSeries(text)]);
  return { lag, written, read, isPartial, name, related };
}

/**
 * Drops the values of a partition since it went offline, and adds its row if it is not among the worst.
 * @param {Row[]} rows @param {number[]} times @param {HTMLElement} element
 */
function markOffline(rows, times, { dataset, textContent }) {
  const name = textContent ?? "";
  const offlineSince = Number(dataset.since);
  const row = rows.find((other) => other.name === name) ?? { lag: [], written: [], read: [], isPartial: [], name, related: "" };
  if (!rows.includes(row)) rows.push(row);
  const untilOffline = (/** @type {Series} */ values) => times.map((ms, column) => (ms > offlineSince ? null : (values[column] ?? null)));
  row.lag = untilOffline(row.lag);
  row.written = untilOffline(row.written);
  row.read = untilOffline(row.read);
  row.isPartial = times.map((ms, column) => ms <= offlineSince && Boolean(row.isPartial[column]));
  row.offlineSince = offlineSince;
}

/** @param {HTMLElement} element @returns {Mark} */
function readMark({ dataset, textContent }) {
  return { times: readSeries(dataset.times).map(Number), kind: dataset.kind ?? "", label: dataset.label ?? "", message: textContent ?? "" };
}

/** @param {HTMLElement} source */
function readData(source) {
  const parts = (/** @type {string} */ name) => [...source.querySelectorAll("p")].filter((part) => part.dataset.part === name);
  const sampled = readSeries(source.dataset.times).map(Number);
  const from = Number(source.dataset.from ?? sampled[0]);
  const earlier = from < sampled[0] - 1 ? [from, sampled[0] - 1] : [];
  const padding = earlier.map(() => null);
  const times = [...earlier, ...sampled];
  const rows = parts("row").map((row) => readRow(row, padding));
  for (const partition of parts("offline")) markOffline(rows, times, partition);
  return {
    settings: { ...source.dataset },
    unit: source.dataset.unit ?? "",
    times,
    timeLag: [...padding, ...readSeries(source.dataset.timeLag)],
    total: readRow(parts("total")[0], padding),
    heatTitle: parts("title")[0].textContent ?? "",
    rows,
    marks: parts("mark").map(readMark),
  };
}

/** Writes the two largest units, as in `1h30m`. @param {number} ms */
function duration(ms) {
  const sizes = [DAY, HOUR, MINUTE, SECOND];
  const rounded = Math.round(ms / SECOND) * SECOND;
  const index = sizes.findIndex((size) => rounded >= size);
  if (index < 0) return "0s";
  const rest = Math.floor((rounded % sizes[index]) / (sizes[index + 1] ?? SECOND));
  return `${Math.floor(rounded / sizes[index])}${"dhms"[index]}${rest ? rest + "dhms"[index + 1] : ""}`;
}

/** @param {number} value @param {number} base @param {string[]} suffixes */
function scaled(value, base, suffixes) {
  let power = 0;
  while (power < suffixes.length - 1 && value >= base ** (power + 1)) power += 1;
  return Number((value / base ** power).toPrecision(3)) + suffixes[power];
}

/** @param {number | null} value @param {string} unit */
function amount(value, unit, isShort = false) {
  if (value === null) return "–";
  if (unit === "milliseconds") return duration(value);
  if (unit === "bytes") return scaled(value, 1024, [" B", " KiB", " MiB", " GiB", " TiB"]);
  if (isShort || value >= 1e7) return scaled(value, 1000, ["", "k", "M", "G", "T"]);
  if (value > 0 && value < 0.1) return "< 0.1";
  return value < 10 ? String(Number(value.toFixed(1))) : value.toFixed(0).replace(/\B(?=(\d{3})+$)/g, ",");
}

/** A lag between two samples is interpolated, but only whole records wait. @param {Series} values */
function whole(values) {
  return values.map((value) => value && Math.round(value));
}

/** Returns the unit of time in which rates are readable: 0.017 a second is 1 a minute. @param {Row} total */
function ratePeriod({ written, read }) {
  const most = largest([written, read]);
  return most > 0 && most < 1 ? { name: "minute", suffix: "/min", seconds: 60 } : { name: "second", suffix: "/s", seconds: 1 };
}

/** Returns the smallest round number that is at least `least`. @param {number} least @param {string} unit @returns {number} */
function roundStep(least, unit) {
  if (unit === "milliseconds") return TIME_STEPS.find((step) => step >= least) ?? roundStep(least / DAY, "") * DAY;
  if (unit === "bytes" && least > 500) return roundStep(Math.max(1, least / 1024), unit) * 1024;
  const power = 10 ** Math.floor(Math.log10(least));
  return power * ([1, 2, 5].find((factor) => factor * power >= least) ?? 10);
}

/** @param {Series[]} all */
function largest(all) {
  return Math.max(0, ...all.flat().map(Number));
}

/** @param {number} ms */
function clock(ms) {
  return new Date(ms).toTimeString().slice(0, 8);
}

/** @param {number} ms */
function day(ms) {
  return new Date(ms).toDateString().slice(4, 10).replace(" 0", " ");
}

/** @param {number} ms */
function zone(ms) {
  const offset = new Date(ms).toTimeString().slice(12, 17);
  return Number(offset) ? `UTC${offset.slice(0, 3)}:${offset.slice(3)}` : "UTC";
}

/** @param {number} ms */
function moment(ms) {
  return `${day(ms)} ${clock(ms)} ${zone(ms)}`;
}

/** Writes a time for a plan, in the time zone that the charts show. @param {number} ms */
function timestamp(ms) {
  const shifted = new Date(ms - new Date(ms).getTimezoneOffset() * MINUTE);
  return shifted.toISOString().replace("Z", zone(ms).replace("UTC", "") || "Z");
}

/** Keeps both ends of a name, because names differ in either. @param {string} name @param {number} width */
function fitted(name, width) {
  const half = Math.floor(width / CHARACTER_WIDTH / 2);
  return name.length <= 2 * half + 1 ? name : `${name.slice(0, half)}…${name.slice(-half)}`;
}

/**
 * Shortens different names to different labels. Names that would look alike lose their common beginning.
 * @param {string[]} names @param {number} width @returns {string[]}
 */
function fittedApart(names, width) {
  return names.map((name) => {
    const label = fitted(name, width);
    const alike = [...new Set(names)].filter((other) => fitted(other, width) === label);
    const difference = name.split("").findIndex((letter, index) => alike.some((other) => other[index] !== letter));
    const shared = difference < 0 ? name.length : difference;
    if (alike.length < 2 || shared === 0) return label;
    const rests = alike.map((other) => other.slice(Math.max(1, shared - 2)));
    return `…${fittedApart(rests, width)[alike.indexOf(name)]}`.replace("……", "…");
  });
}

/** The rows of one topic get one label, before the number of each partition. @param {string[]} names @param {number} width */
function rowLabels(names, width) {
  const numbers = names.map((name) => /:\d+$/.exec(name)?.[0] ?? "");
  const topics = names.map((name, index) => name.slice(0, name.length - numbers[index].length));
  // A label may begin with a further ellipsis.
  const room = width - (largest([numbers.map((number) => number.length)]) + 1) * CHARACTER_WIDTH;
  return fittedApart(topics, Math.max(room, 6 * CHARACTER_WIDTH)).map((label, index) => label + numbers[index]);
}

/** @param {Element} parent @param {string} tag @param {Record<string, string | number>} attributes */
function add(parent, tag, attributes, text = "") {
  const element = document.createElementNS(tag === "svg" ? "http://www.w3.org/2000/svg" : parent.namespaceURI, tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, String(value));
  element.textContent = text;
  return parent.appendChild(element);
}

/** Returns the first and the last index of each run of equal values. @param {unknown[]} values */
function runs(values) {
  const starts = [...values.keys()].filter((index) => index === 0 || values[index] !== values[index - 1]);
  return starts.map((first, index) => [first, (starts[index + 1] ?? values.length) - 1]);
}

/** The three charts at one width. */
class Drawing {
  /** @param {Element} svg @param {Data} data @param {number} width */
  constructor(svg, data, width) {
    this.svg = svg;
    this.data = data;
    this.width = width;
    this.isNarrow = width < NARROW;
    const nameWidth = largest([data.rows.map((row) => row.name.length)]) * CHARACTER_WIDTH + 24;
    this.left = Math.min(Math.max(nameWidth, 76), width * (this.isNarrow ? 0.25 : 0.16));
    this.right = width - (this.isNarrow ? 50 : 350);
    this.from = data.times[0];
    this.until = data.times[data.times.length - 1];
    this.period = ratePeriod(data.total);
    /** Where the next chart begins. */
    this.bottom = MARKS_HEIGHT;
    /** @type {{element: Element, text: (column: number) => string}[]} */
    this.readouts = [];

    svg.replaceChildren();
    const { total, unit, settings } = data;
    const lagUnit = "inTime" in settings ? "milliseconds" : unit;
    const lag = { name: "lag", values: whole("inTime" in settings ? data.timeLag : total.lag), isPartial: total.isPartial };
    this.drawLines(`Lag in ${lagUnit === "milliseconds" ? "time" : unit}`, [lag], lagUnit, "");
    const rateUnit = unit === "milliseconds" ? "records" : unit;
    const rates = [{ name: "written", values: this.perPeriod(total.written) }, { name: "read", values: this.perPeriod(total.read) }];
    const ratesTitle = `Written and read, in ${rateUnit} per ${this.period.name} (${settings.window} average)`;
    this.drawLines(this.isNarrow ? "Rates" : ratesTitle, rates, rateUnit, this.period.suffix);
    this.drawHeatMap();
    this.drawTimeAxis();
    this.drawMarks();

    this.selection = add(svg, "rect", { class: "selection", y: MARKS_HEIGHT, height: this.bottom - MARKS_HEIGHT });
    this.cursor = add(svg, "path", { class: "cursor" });
    const place = this.isNarrow ? { x: this.left, y: this.bottom + 36 } : { x: this.right + 20, y: 22 };
    this.addReadout({ ...place, class: "moment" }, (column) => `Values at ${moment(data.times[column])}`);
    svg.setAttribute("height", String(this.bottom + (this.isNarrow ? 46 : 28)));
  }

  /** @param {Series} perSecond */
  perPeriod(perSecond) {
    return perSecond.map((rate) => rate && rate * this.period.seconds);
  }

  /** @param {number} ms */
  x(ms) {
    return this.left + ((ms - this.from) / (this.until - this.from)) * (this.right - this.left);
  }

  /** @param {number} x */
  timeAt(x) {
    const share = Math.min(1, Math.max(0, (x - this.left) / (this.right - this.left)));
    return Math.round(this.from + share * (this.until - this.from));
  }

  /** @param {number} ms */
  columnAt(ms) {
    const distances = this.data.times.map((time) => Math.abs(time - ms));
    return distances.indexOf(Math.min(...distances));
  }

  /** Returns the place of a run of columns. Each reaches halfway to its neighbours. @param {number[]} run */
  extent([first, last]) {
    const { times } = this.data;
    const x = this.x(((times[first - 1] ?? this.from) + times[first]) / 2);
    return { x, width: this.x((times[last] + (times[last + 1] ?? this.until)) / 2) - x };
  }

  /** Adds a text that follows the cursor. @param {Record<string, string | number>} attributes @param {(column: number) => string} text */
  addReadout(attributes, text, parent = this.svg) {
    this.readouts.push({ element: add(parent, "text", attributes), text });
  }

  /** Starts a chart below the last one, and shades the times without values. @param {string} title @param {number} height @param {Series[]} all */
  begin(title, height, all) {
    const top = this.bottom + TITLE_HEIGHT;
    this.bottom = top + height;
    const chart = add(this.svg, "g", { class: "chart" });
    add(chart, "text", { class: "title", x: this.isNarrow ? 12 : this.left, y: top - 11 }, title);
    const isMissing = this.data.times.map((_, column) => all.every((values) => values[column] === null));
    this.hatch(chart, isMissing, { y: top, height }, "no data");
    return { chart, top, isMissing };
  }

  /** @param {Element} parent @param {boolean[]} isHatched @param {{y: number, height: number}} band @param {string} label */
  hatch(parent, isHatched, band, label) {
    for (const run of runs(isHatched).filter(([first]) => isHatched[first])) {
      const { x, width } = this.extent(run);
      add(parent, "rect", { class: "missing", x, width, ...band });
      const hasRoom = width > (label.length + 2) * CHARACTER_WIDTH;
      if (hasRoom) add(parent, "text", { class: "middle halo", x: x + width / 2, y: band.y + band.height / 2 + 4 }, label);
    }
  }

  /** @param {string} title @param {Line[]} lines @param {string} unit @param {string} suffix */
  drawLines(title, lines, unit, suffix) {
    const all = lines.map((line) => line.values);
    const { chart, top } = this.begin(title, CHART_HEIGHT, all);
    const most = Math.max(largest(all), suffix ? 1 : 4);
    const step = roundStep(most / 4, unit);
    const ticks = Math.ceil(most / step);
    const y = (/** @type {number} */ value) => this.bottom - (value / (ticks * step)) * CHART_HEIGHT;
    for (let tick = 0; tick <= ticks; tick += 1) {
      add(chart, "path", { class: "grid", d: `M${this.left} ${y(tick * step)}H${this.right}` });
      add(chart, "text", { class: "tick end", x: this.left - 8, y: y(tick * step), dy: 4 }, amount(tick * step, unit, true) + suffix);
    }

    for (const [index, { name, values, isPartial }] of lines.entries()) {
      const isBound = values.map((value, column) => value !== null && Boolean(isPartial?.[column]));
      this.hatch(chart, isBound, { y: top, height: CHART_HEIGHT }, "part of the lag is unknown");
      const group = add(chart, "g", { class: name });
      const xs = this.data.times.map((time) => this.x(time).toFixed(1));
      const points = values.map((value, column) => `${xs[column]} ${y(Number(value)).toFixed(1)}`);
      for (const [first, last] of runs(values.map((value) => value === null))) {
        if (values[first] === null) continue;
        const path = `M${points.slice(first, last + 1).join("L")}`;
        if (name !== "written") add(group, "path", { class: "area", d: `${path}V${this.bottom}H${xs[first]}z` });
        // With `h0`, a single point has a stroke too.
        add(group, "path", { class: "line", d: `${path}h0` });
      }

      const key = this.isNarrow ? { x: this.width - 136 * (lines.length - index), y: top - 11 } : { x: this.right + 20 + index * 160, y: top + 26 };
      add(group, "path", { class: "key", d: `M${key.x} ${key.y - 4}h16` });
      add(group, "text", { x: key.x + 22, y: key.y }, name);
      const place = this.isNarrow ? { x: key.x + 28 + name.length * CHARACTER_WIDTH, y: key.y } : { x: key.x, y: key.y + 28 };
      const text = (/** @type {number} */ column) => (isBound[column] ? "≥ " : "") + amount(values[column], unit) + (values[column] === null ? "" : suffix);
      this.addReadout({ ...place, class: this.isNarrow ? "value" : "value large" }, text, group);
    }
  }

  drawHeatMap() {
    const { rows, unit, heatTitle } = this.data;
    const height = Math.min(ROW_HEIGHT_MAX, Math.floor(HEAT_HEIGHT / rows.length));
    const lags = rows.map((row) => whole(row.lag));
    const { chart, top, isMissing } = this.begin(heatTitle, height * rows.length, lags);
    const peak = Math.max(largest(lags), HEAT_MIN);
    const step = roundStep(peak / 10, unit);
    const most = Math.ceil(peak / step) * step;
    const opacity = (/** @type {number} */ share) => (0.06 + (0.94 * Math.round(share * 32)) / 32).toFixed(3);

    const edges = { lag: this.width - (this.isNarrow ? 8 : 150), written: this.width - 74, read: this.width - 16 };
    add(chart, "text", { class: "end", x: edges.lag, y: top - 11 }, "lag");
    if (!this.isNarrow) {
      add(chart, "text", { class: "end", x: edges.written, y: top - 11 }, `written${this.period.suffix}`);
      add(chart, "text", { class: "end", x: edges.read, y: top - 11 }, `read${this.period.suffix}`);
      add(chart, "text", { x: this.right + 20, y: top - 11 }, rows[0]?.related && "assigned now");
    }
    if (this.right - this.left > heatTitle.length * CHARACTER_WIDTH + (this.isNarrow ? 70 : 180)) {
      const x = this.right - 100;
      add(chart, "text", { class: "end", x: x - 5, y: top - 11 }, "0");
      for (let shade = 0; shade < 6; shade += 1) {
        add(chart, "rect", { class: "cell", x: x + shade * 10, y: top - 19, width: 10, height: 8, "fill-opacity": opacity(shade / 5) });
      }
      add(chart, "text", { class: "darkest", x: x + 65, y: top - 11 }, amount(most, unit, true));
    }

    const labels = rowLabels(rows.map((row) => row.name), this.left - 14);
    for (const [index, row] of rows.entries()) {
      const group = add(chart, "g", { class: row.offlineSince ? "row is-offline" : "row" });
      const shades = lags[index].map((lag) => (lag === null ? "" : opacity(lag / most)));
      for (const run of runs(shades).filter(([first]) => shades[first])) {
        add(group, "rect", { class: "cell", ...this.extent(run), y: top + index * height, height: height - 1, "fill-opacity": shades[run[0]] });
      }
      const isUnknown = row.isPartial.map((isPartial, column) => isPartial && !isMissing[column]);
      this.hatch(group, isUnknown, { y: top + index * height, height: height - 1 }, "unknown");
      if (row.offlineSince) this.drawOffline(group, row.offlineSince, { y: top + index * height, height: height - 1 });
      const sign = (/** @type {number} */ column) => (row.isPartial[column] && row.lag[column] !== null ? "≥ " : "");
      const y = top + (index + 0.5) * height + 3.5;
      add(group, "title", {}, `${row.name} ${row.related}`);
      add(group, "text", { class: "name end", x: this.left - 8, y }, labels[index]);
      const { times } = this.data;
      const isOffline = (/** @type {number} */ column) => row.offlineSince && times[column] >= Math.min(row.offlineSince, this.until);
      const lagText = (/** @type {number} */ column) => (isOffline(column) ? "offline" : sign(column) + amount(lags[index][column], unit, this.isNarrow));
      this.addReadout({ class: "figure end", x: edges.lag, y }, lagText, group);
      if (this.isNarrow) continue;
      add(group, "text", { class: "related", x: this.right + 20, y }, fitted(row.related, 120));
      const written = this.perPeriod(row.written);
      const read = this.perPeriod(row.read);
      this.addReadout({ class: "figure end", x: edges.written, y }, (column) => amount(written[column], unit), group);
      this.addReadout({ class: "figure end", x: edges.read, y }, (column) => amount(read[column], unit), group);
    }
  }

  /** The mark stays visible if the samples end with the outage. @param {Element} row @param {number} since @param {{y: number, height: number}} band */
  drawOffline(row, since, band) {
    const x = Math.max(this.left, Math.min(this.x(since), this.right - OFFLINE_WIDTH_MIN));
    add(row, "rect", { class: "outage", x, width: this.right - x, ...band });
  }

  /** The ticks are round in the browser's time zone. */
  drawTimeAxis() {
    const step = roundStep(((this.until - this.from) * (this.isNarrow ? 66 : 84)) / (this.right - this.left), "milliseconds");
    const offset = (/** @type {number} */ ms) => new Date(ms).getTimezoneOffset() * MINUTE;
    const first = Math.ceil((this.from - offset(this.from)) / step) * step + offset(this.from);
    for (let even = first; even <= this.until; even += step) {
      // Daylight saving time can begin or end within the chart.
      const ms = step > HOUR ? even + offset(even) - offset(this.from) : even;
      const label = step >= DAY || clock(ms) === "00:00:00" ? day(ms) : clock(ms).slice(0, step < MINUTE ? 8 : 5);
      add(this.svg, "path", { class: "notch", d: `M${this.x(ms)} ${this.bottom}v5` });
      add(this.svg, "text", { class: "time middle", x: this.x(ms), y: this.bottom + 18 }, label);
    }
    const hint = this.data.settings.plan ? "Drag to zoom. Click a time to go back to it." : "Drag to zoom.";
    if (!this.isNarrow) add(this.svg, "text", { class: "end", x: this.width - 16, y: this.bottom + 18 }, hint);
  }

  /** A label stands above its first mark, or beside it. Without room, only the cursor shows it. */
  drawMarks() {
    /** @type {{from: number, until: number, text: string}[]} */
    const taken = [];
    for (const { times, kind, label } of this.data.marks) {
      const xs = times.filter((ms) => ms >= this.from && ms <= this.until).map((ms) => this.x(ms));
      if (!xs.length) continue;
      const group = add(this.svg, "g", { class: `moment-mark ${kind}` });
      add(group, "path", { class: "rule", d: xs.map((x) => `M${x} ${MARKS_HEIGHT + TITLE_HEIGHT - 6}V${this.bottom}`).join("") });
      add(group, "path", { class: "pin", d: xs.map((x) => `M${x - 4} ${MARKS_HEIGHT}h8l-4 7z`).join("") });
      // The lines pass behind the titles.
      this.svg.prepend(group);

      const text = xs.length > 1 ? `${xs.length} ${label}s` : label;
      const width = text.length * CHARACTER_WIDTH + 6;
      const starts = xs.flatMap((x) => [x - width / 2, x - 4, x - width + 4]).filter((x) => x >= 0 && x + width <= this.right + 18);
      const start = starts.find((x) => taken.every(({ from, until }) => x >= until || x + width <= from));
      // Each member of a group can cause the same event.
      const isRepeated = taken.some((other) => other.text === text && Math.abs(other.until - xs[0]) < width);
      if (start === undefined || isRepeated) continue;
      taken.push({ from: start, until: start + width, text });
      add(group, "text", { class: "middle", x: start + width / 2, y: MARKS_HEIGHT - 5 }, text);
    }
  }

  /** Shows the values at a time, or the latest ones, and returns the marks there. @param {number | null} ms */
  show(ms) {
    const { times, total, marks } = this.data;
    const latest = total.lag.map((lag) => lag !== null).lastIndexOf(true);
    const column = this.columnAt(ms ?? times[latest] ?? this.until);
    for (const { element, text } of this.readouts) element.textContent = text(column);
    this.cursor.setAttribute("d", ms === null ? "" : `M${this.x(times[column])} ${MARKS_HEIGHT}V${this.bottom}`);
    if (ms === null) return [];
    const reach = Math.max(DRAG_MIN, Math.abs(this.x(times[column]) - this.x(ms)), this.extent([column, column]).width / 2);
    return marks.filter((mark) => mark.times.some((time) => Math.abs(this.x(time) - this.x(ms)) <= reach));
  }
}

const svg = add(plot, "svg", { width: "100%", height: 0, "aria-hidden": "true" });
const popup = /** @type {HTMLElement} */ (add(plot, "div", { class: "popup", hidden: "" }));
const spoken = add(plot, "p", { class: "spoken", "aria-live": "polite" });
/** @type {Drawing | null} */
let drawing = null;
/** The data and the width of the drawing. */
let drawn = "";
/** @type {number | null} */
let cursorMs = null;
/** @type {number | null} */
let dragStartX = null;
/** The time at which the pointer was released without a drag. @type {number | null} */
let clickedMs = null;
let isOffering = false;

function draw() {
  const source = document.getElementById("chart-data");
  // The charts stand still while somebody chooses a range.
  if (!source || dragStartX !== null) return;
  const width = plot.clientWidth;
  const wanted = width + source.outerHTML;
  if (wanted === drawn) return;
  drawn = wanted;
  drawing = new Drawing(svg, readData(source), width);
  if (isOffering) drawing.show(cursorMs);
  else moveCursor(cursorMs);
}

/** @param {Drawing} shown @param {number} ms */
function placePopup(shown, ms) {
  popup.hidden = false;
  popup.classList.toggle("below", shown.isNarrow);
  const x = shown.x(ms);
  const fitsRight = x + 12 + popup.offsetWidth <= shown.right;
  popup.style.left = `${fitsRight ? x + 12 : Math.max(8, x - 12 - popup.offsetWidth)}px`;
}

/** Also closes an offer. @param {number | null} ms */
function moveCursor(ms) {
  if (!drawing) return;
  cursorMs = ms;
  isOffering = false;
  popup.hidden = true;
  popup.replaceChildren();
  for (const { label, message } of drawing.show(ms).slice(0, 4)) {
    const line = add(popup, "p", {});
    add(line, "strong", {}, `${label}: `);
    line.append(message);
  }
  if (ms !== null && popup.firstChild) placePopup(drawing, ms);
}

/** Offers the plans that go back to the column at this time. @param {Drawing} shown @param {number} near */
function offer(shown, near) {
  // The nearest column can lie after a reset, and going back there would repair nothing.
  const events = shown.show(near).filter((mark) => mark.kind === "event");
  const ms = events.length ? events[0].times[0] - 1 : shown.data.times[shown.columnAt(near)];
  const { plan, positions, recordedSince, seeksTimes } = shown.data.settings;
  moveCursor(ms);
  if (!plan) return;
  const link = (/** @type {string} */ kind, /** @type {string} */ label) =>
    add(popup, "a", { class: "button", href: `${plan}&to=${encodeURIComponent(kind + timestamp(ms))}` }, label);
  add(popup, "strong", {}, moment(ms));
  if (ms >= Number(recordedSince)) link("position@", `Go back to its ${positions} ${events.length ? "just before this" : "at this time"}`);
  else add(popup, "p", { class: "soft" }, `The history has no ${positions} of this time.`);
  if (seeksTimes !== undefined) link("@", "Go to the records since then (can skip)");
  if (popup.querySelector("a")) add(popup, "p", { class: "soft" }, "You see a plan first.");
  isOffering = true;
  placePopup(shown, ms);
  popup.querySelector("a")?.focus({ preventScroll: true });
  popup.scrollIntoView({ block: "nearest" });
}

/** @param {number} from @param {number} until */
function zoom(from, until) {
  const address = new URL(location.href);
  address.searchParams.set("from", String(Math.max(0, Math.round(Math.min(from, until - ZOOM_MIN_MS)))));
  address.searchParams.set("until", String(Math.round(until)));
  history.pushState(null, "", address);
  moveCursor(cursorMs);
  window.dispatchEvent(new Event("popstate"));
}

/** @param {PointerEvent} event */
function onPointer(event) {
  if (!drawing || (event.target instanceof Element && popup.contains(event.target))) return;
  const x = event.clientX - plot.getBoundingClientRect().left;
  const ms = drawing.timeAt(x);
  const isInside = x >= drawing.left - DRAG_MIN && x <= drawing.right + DRAG_MIN;
  if (event.type === "pointerdown") {
    clickedMs = null;
    moveCursor(isInside ? ms : null);
    if (!isInside || event.button !== 0) return;
    dragStartX = x;
    plot.setPointerCapture(event.pointerId);
    return;
  }
  if (dragStartX === null) {
    // A finger leaves after each tap, and its values must stay.
    if (!isOffering && event.pointerType !== "touch") moveCursor(isInside && event.type === "pointermove" ? ms : null);
    return;
  }

  const [from, until] = [drawing.timeAt(dragStartX), ms].sort((one, other) => one - other);
  if (event.type === "pointermove") {
    drawing.selection.setAttribute("x", String(drawing.x(from)));
    drawing.selection.setAttribute("width", String(drawing.x(until) - drawing.x(from)));
    moveCursor(ms);
    return;
  }
  const isClick = Math.abs(x - dragStartX) < DRAG_MIN;
  dragStartX = null;
  drawing.selection.removeAttribute("width");
  if (event.type !== "pointerup") moveCursor(null);
  else if (isClick) clickedMs = ms;
  else zoom(from, until);
}

/** The click of a tap comes after the finger has left. A link that had appeared under the finger by then would get it. */
function onClick() {
  if (drawing && clickedMs !== null) offer(drawing, clickedMs);
  clickedMs = null;
}

/** @param {KeyboardEvent} event */
function onKey(event) {
  if (!drawing || event.ctrlKey || event.metaKey || event.altKey) return;
  const { from, until, data } = drawing;
  const ms = cursorMs ?? until;
  const column = drawing.columnAt(ms);
  const stride = event.shiftKey ? 10 : 1;
  if (event.key === "Escape" && cursorMs !== null) {
    plot.focus({ preventScroll: true });
    moveCursor(null);
  } else if (event.target !== plot) return;
  else if (event.key === "ArrowLeft") moveCursor(data.times[column - stride] ?? from);
  else if (event.key === "ArrowRight") moveCursor(data.times[column + stride] ?? until);
  else if (event.key === "Home") moveCursor(from);
  else if (event.key === "End") moveCursor(until);
  else if (event.key === "+") zoom((from + ms) / 2, (ms + until) / 2);
  else if (event.key === "-") zoom(from - (until - from) / 2, Math.max(until, Math.min(Date.now(), until + (until - from) / 2)));
  else if (event.key === "Enter") offer(drawing, ms);
  else return;
  event.preventDefault();
  event.stopPropagation();
  const texts = [...svg.querySelectorAll(".lag text, .written text, .read text, .moment"), popup];
  spoken.textContent = texts.map((text) => text.textContent).join(" ");
}

for (const type of /** @type {const} */ (["pointerdown", "pointermove", "pointerup", "pointercancel", "pointerleave"])) {
  plot.addEventListener(type, onPointer);
}
plot.addEventListener("click", onClick);
plot.addEventListener("keydown", onKey);
// Closing a popup below the charts moves the page, so that must wait until the click has found its target.
document.addEventListener("click", (event) => {
  if (!event.composedPath().includes(plot)) moveCursor(null);
});
document.addEventListener("refreshed", draw);
new ResizeObserver(() => window.requestAnimationFrame(draw)).observe(plot);
draw();
