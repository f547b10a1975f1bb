// Line icons on a grid of 20 by 20.

import { html } from "../core/lit.js";

const PATHS = {
  overview: "M2 10h3l3-6 4 12 3-6h3",
  topics: "M3 6l7-3 7 3-7 3zM3 10l7 3 7-3M3 14l7 3 7-3",
  groups: "M8 9a3 3 0 100-6 3 3 0 000 6zM2 17c0-7 12-7 12 0M14 3c3 1 3 5 0 6M16 12q2 2 2 5",
  transactions: "M3 6h14l-3-3M17 14H3l3 3",
  users: "M10 10a3.5 3.5 0 100-7 3.5 3.5 0 000 7zM3.5 17c1-5.5 12-5.5 13 0",
  acls: "M10 2.5l6.5 2.5v4.5c0 4-3 6.5-6.5 8-3.5-1.5-6.5-4-6.5-8V5zM7.5 10l2 2 3-4",
  trim: "M4 4v12M17 10H8M11 6l-4 4 4 4",
  delete: "M3 6h14M8 6V3h4v3M5 6l1 11h8l1-11",
  download: "M10 3v10M6 9l4 4 4-4M4 17h12",
  plus: "M10 4v12M4 10h12",
  send: "M17 3L3 8l6 3 3 6zM9 11l8-8",
  search: "M9 14A5 5 0 109 4a5 5 0 000 10zM13 13l4 4",
  close: "M5 5l10 10M15 5L5 15",
  up: "M10 15V5M6 9l4-4 4 4",
  down: "M10 5v10M6 11l4 4 4-4",
  play: "M6 4l10 6-10 6z",
  pause: "M7 4v12M13 4v12",
  moon: "M17 12A7 7 0 118 3a7 7 0 009 9z",
  sun: "M10 13a3 3 0 100-6 3 3 0 000 6zM10 2v2M10 16v2M2 10h2M16 10h2M4 4l1 1M15 15l1 1M4 16l1-1M15 5l1-1",
  logout: "M8 3H4v14h4M8 10h9M14 7l3 3-3 3",
  lock: "M4 9h12v8H4zM7 9V6a3 3 0 016 0v3",
  warning: "M10 3l8 14H2zM10 8v4M10 14.4v.1",
  empty: "M3 11l2-7h10l2 7v5H3zM3 11h4l1 2h4l1-2h4",
};

/** @typedef {keyof typeof PATHS} Icon */

/** @param {Icon} name */
export function icon(name) {
  return html`<svg class="icon" viewBox="0 0 20 20" aria-hidden="true"><path d=${PATHS[name]} /></svg>`;
}
