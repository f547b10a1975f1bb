// The buttons that open a dialog which changes the cluster. A read-only console has none.

/** @import { Icon } from "../parts/icons.js" */
import { html, nothing } from "../core/lit.js";
import { isReadOnly, liveSession } from "../core/session.js";
import { icon } from "../parts/icons.js";
import { notice } from "../parts/states.js";
import { plain } from "../parts/text.js";
import { openDialog } from "./dialog.js";

/**
 * @typedef {object} Look
 * @property {string} [kind] The classes of the button.
 * @property {Icon} [symbol]
 * @property {string} [subject] What a row is about. It tells the buttons of a table apart for a screen reader.
 */

/**
 * @param {string} label
 * @param {() => void} open
 * @param {Look} look
 */
export function changeButton(label, open, { kind, symbol, subject } = {}) {
  if (isReadOnly()) return "";
  const name = subject === undefined ? nothing : `${label} ${plain(subject)}`;
  return html`<button class=${kind ?? nothing} aria-label=${name} @click=${open}>
    ${symbol && icon(symbol)}${label}
  </button>`;
}

/**
 * In a console that refuses destructive actions, the button tells which option allows them.
 * @param {string} label
 * @param {() => void} open
 * @param {Look} look
 */
export function destructiveButton(label, open, look = {}) {
  const refusal = liveSession().data?.destructive_refusal;
  if (!refusal) return changeButton(label, open, look);
  const explain = () => openDialog({ title: "This action is switched off", fields: () => notice(refusal) });
  return changeButton(label, explain, { ...look, symbol: look.symbol && "lock" });
}
