// The fields of forms. The browser keeps what the user has typed, and `valuesOf` reads it.

import { html, nothing } from "../core/lit.js";
import { plain } from "./text.js";

export const DEFAULT_TIME = "1h ago";

/** @typedef {Partial<Record<string, string>>} Values */

/**
 * @typedef {object} InputOptions
 * @property {string} [type]
 * @property {string | null} [value]
 * @property {string} [placeholder]
 * @property {boolean} [required]
 * @property {string} [autocomplete]
 * @property {number} [min]
 * @property {number} [max]
 */

/** @param {HTMLFormElement} form */
export const valuesOf = (form) => /** @type {Values} */ (Object.fromEntries(new FormData(form)));

/** @param {string | undefined} value */
export const optionalNumber = (value) => (value ? Number(value) : undefined);

/**
 * The server reads a time as the commands do. It needs the offset of the browser's zone on the typed day.
 * @param {string | undefined} time The value of a `timeInput`.
 */
export function typedTime(time) {
  if (!time) return {};
  const [, day, minute = "00:00"] = time.trim().match(/^(\d{4}-\d\d-\d\d)(?:[ Tt](\d\d:\d\d))?/) ?? [];
  const moment = day ? new Date(`${day}T${minute}`) : new Date();
  return { time, utc_offset: -Math.round(moment.getTimezoneOffset()) || 0 };
}

/**
 * @param {string} label
 * @param {unknown} control
 */
const field = (label, control) => html`<label class="field"><span>${label}</span>${control}</label>`;

/**
 * @param {string} label
 * @param {string} name
 * @param {InputOptions} options
 */
export function input(label, name, { type = "text", value, placeholder, required, autocomplete, min, max } = {}) {
  const control = html`<input name=${name} type=${type} .value=${value ?? ""} placeholder=${placeholder ?? nothing}
    ?required=${required} min=${min ?? nothing} max=${max ?? nothing} autocomplete=${autocomplete ?? "off"}
    spellcheck="false" autocapitalize="off" />`;
  return field(label, control);
}

/** An offset stays text, because a number would be rounded. */
export function offsetInput(value = "") {
  const forms = "42, start+10 or end-10";
  const control = html`<input name="offset" .value=${value} required pattern="(start[+]|end-)?[0-9]{1,19}"
    placeholder=${forms} title=${forms} autocomplete="off" />`;
  return field("Offset", control);
}

export function timeInput(value = DEFAULT_TIME) {
  const control = html`<input name="time" .value=${value} required placeholder="7d ago, 14:30 or a date"
    title="Such as 7d ago, 14:30 or 2026-05-01 14:30, in local time" autocomplete="off" spellcheck="false" />`;
  return field("Time", control);
}

/**
 * @param {number} partitions
 * @param {string} placeholder What an empty field means.
 * @param {number} [chosen]
 */
export function partitionInput(partitions, placeholder, chosen) {
  const options = { type: "number", min: 0, max: partitions - 1, placeholder, value: chosen?.toString() };
  return input("Partition", "partition", options);
}

/**
 * @param {string} label
 * @param {string} name
 * @param {{ rows: number, placeholder?: string }} options
 */
export function textArea(label, name, { rows, placeholder = "" }) {
  return field(
    label,
    html`<textarea name=${name} rows=${rows} placeholder=${placeholder} spellcheck="false"></textarea>`,
  );
}

/**
 * @param {string} label
 * @param {string} name
 * @param {Record<string, string>} choices Labels by their values.
 * @param {string} [chosen]
 */
export function select(label, name, choices, chosen) {
  const options = Object.entries(choices).map(
    ([value, title]) => html`<option value=${value} .selected=${value === chosen}>${plain(title)}</option>`,
  );
  return field(label, html`<select name=${name}>${options}</select>`);
}

/**
 * @param {string} label
 * @param {string} name
 */
export function checkBox(label, name, checked = false) {
  return html`<label class="check"><input type="checkbox" name=${name} .checked=${checked} />${label}</label>`;
}

/**
 * Reads lines of the form `NAME=VALUE`.
 * @param {string | undefined} source
 */
export function pairs(source = "") {
  const given = source.split(/\r?\n/).filter((line) => line.trim());
  return given.map((line) => {
    const at = line.indexOf("=");
    if (at < 1) throw new Error(`Write the line “${line}” as NAME=VALUE.`);
    return { key: line.slice(0, at), value: line.slice(at + 1) };
  });
}
