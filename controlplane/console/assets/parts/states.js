// What a page shows in place of data: it loads, it is empty, or its request has failed.

/** @import { Failure } from "../core/api.js" */
/** @import { Icon } from "./icons.js" */
import { html } from "../core/lit.js";
import { icon } from "./icons.js";
import { lines } from "./text.js";

/** @type {Partial<Record<string, string>>} */
const TITLES = {
  console: "The console does not answer",
  cluster: "The cluster does not answer",
  timeout: "The answer is late",
  busy: "The console is busy",
  forbidden: "No access",
  disabled: "Switched off",
  not_found: "Not found",
  login_required: "Your session has ended",
};

/**
 * @param {string} title
 * @param {unknown} advice
 * @param {Icon} symbol
 */
export function empty(title, advice, symbol = "empty") {
  return html`<div class="empty card">${icon(symbol)}<h2>${title}</h2><p>${advice}</p></div>`;
}

/**
 * @param {string} message
 * @param {"warn" | "bad"} tone
 */
export function notice(message, tone = "warn") {
  return html`<div class="notice ${tone}" role="alert">${icon("warning")}<p>${lines(message)}</p></div>`;
}

/**
 * Shows the data once it is there. During a temporary failure, the last data stays below a warning.
 * @template T
 * @param {{ data?: T, failure?: Failure }} source
 * @param {(data: T) => unknown} view
 */
export function loaded({ data, failure }, view) {
  const title = TITLES[failure?.code ?? ""] ?? "The request has failed";
  if (data !== undefined) {
    const warning = failure && notice(`${title}. This page shows old data, and keeps trying.\n${failure.message}`);
    return html`${warning && html`<div class="stale">${warning}</div>`}${view(data)}`;
  }
  if (!failure) return html`<div class="loading" role="status">Loading…</div>`;
  const symbol = ["forbidden", "disabled"].includes(failure.code) ? "lock" : "warning";
  let advice = failure.message;
  if (failure.isTemporary) advice += "\nThis page keeps trying.";
  if (failure.code === "forbidden") advice += "\nAn administrator grants rights with “pollux acl create”.";
  return html`<div role="alert">${empty(title, lines(advice), symbol)}</div>`;
}
