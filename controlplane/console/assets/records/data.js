// Shows a key, a value or a header: as JSON, as text, or in hexadecimal.

/** @import { Data, Schema } from "../core/types.js" */
import { count } from "../core/format.js";
import { html } from "../core/lit.js";
import { badge } from "../parts/badges.js";
import { lines, muted, text } from "../parts/text.js";
import { indented, isJson } from "./json.js";

/** The characters that a row of the list shows. Base64 needs a multiple of 4. */
const PREVIEW_MAX = 240;
/** The characters or bytes that the details show. A download has the rest. */
const SHOWN_MAX = 200_000;
/** JSON with more tokens has no colours, because each would cost an element. */
const COLOURED_MAX = 8000;
const HEX_ROW = 8;

const SCHEMA_FORMATS = { avro: "Avro", protobuf: "Protobuf", json: "JSON Schema" };

/** @typedef {"Decoded" | "JSON" | "Text" | "Hex"} Format */

/** @param {{ text?: string, base64?: string }} data */
export function bytesOf(data) {
  if (data.text !== undefined) return new TextEncoder().encode(data.text);
  const binary = atob(data.base64 ?? "");
  return new Uint8Array(binary.length).map((_, index) => binary.charCodeAt(index));
}

/** @param {Uint8Array} bytes */
const hex = (bytes) => Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join(" ");

/** @param {Uint8Array} bytes */
function hexDump(bytes) {
  const rows = [];
  for (let at = 0; at < bytes.length; at += HEX_ROW) {
    const row = bytes.subarray(at, at + HEX_ROW);
    const ascii = String.fromCharCode(...row).replace(/[^ -~]/g, ".");
    rows.push(`${at.toString(16).padStart(6, "0")}  ${hex(row).padEnd(3 * HEX_ROW)} ${ascii}`);
  }
  return rows.join("\n");
}

/**
 * The beginning of the data, on one line.
 * @param {Data | null} data
 * @returns {unknown}
 */
export function preview(data, length = PREVIEW_MAX) {
  if (!data) return muted("null");
  if (data.decoded) return preview(data.decoded, length);
  if (data.size === 0) return muted("empty");
  const whole = data.text ?? data.base64 ?? "";
  const part = whole.slice(0, length);
  const isBinary = data.text === undefined || data.problem;
  const mark = data.problem ? badge("Not decoded", "warn") : badge("Binary");
  const bytes = () => bytesOf(data.text === undefined ? { base64: part } : { text: part });
  return [isBinary ? [mark, " ", hex(bytes())] : text(part), whole.length > length ? "…" : ""];
}

/** @param {Schema} schema */
export function schemaLine({ format, id, guid, name }) {
  const source = id ?? guid;
  return html`<p>
    ${badge(SCHEMA_FORMATS[format])} ${name && text(name)} ${muted(source ? `(schema ${source})` : "(no schema ID)")}
  </p>`;
}

/**
 * The formats that suit the data. The best comes first.
 * @param {Data} data
 * @returns {Format[]}
 */
export function formatsOf(data) {
  if (data.decoded) return ["Decoded", "Hex"];
  if (data.text === undefined) return ["Hex"];
  if (data.problem) return ["Hex", "Text"];
  return isJson(data.text) ? ["JSON", "Text", "Hex"] : ["Text", "Hex"];
}

/** @param {string} source */
function json(source) {
  const tokens = indented(source);
  if (tokens.length > COLOURED_MAX) return lines(tokens.map((token) => token.text).join(""));
  return tokens.map((token) => html`<span class="json-${token.kind}">${lines(token.text)}</span>`);
}

/**
 * @param {Data} data
 * @param {Format} format
 */
export function formatted(data, format) {
  const whole = format === "Hex" ? bytesOf(data) : (data.text ?? "");
  const part = whole.slice(0, SHOWN_MAX);
  const asText = format === "Text" ? lines : json;
  const unit = format === "Hex" ? "bytes" : "characters";
  const isCut = part.length < whole.length || data.truncated;
  const rest = data.truncated ? "Read the rest with pollux consume." : "The download has all.";
  return html`<pre>${typeof part === "string" ? asText(part) : hexDump(part)}</pre>
    ${isCut ? muted(`These are the first ${count(part.length)} ${unit}. ${rest}`) : ""}`;
}
