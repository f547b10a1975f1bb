// The panel with one whole record. The address names it as `record=PARTITION-OFFSET`.

/** @import { Data, KafkaRecord } from "../core/types.js" */
/** @import { Selection } from "./feed.js" */
import { bytes, count, localTime } from "../core/format.js";
import { guard, html } from "../core/lit.js";
import { Poll } from "../core/poll.js";
import { changeQuery } from "../core/route.js";
import { focusSoon, held, redraw } from "../core/screen.js";
import { changeButton } from "../dialogs/buttons.js";
import { resendRecords } from "../dialogs/resend-records.js";
import { icon } from "../parts/icons.js";
import { loaded, notice } from "../parts/states.js";
import { muted, text } from "../parts/text.js";
import { announce } from "../parts/toast.js";
import { bytesOf, formatsOf, formatted, preview, schemaLine } from "./data.js";

const HEADERS_MAX = 1000;
const HEADER_CHARACTERS_MAX = 16_384;

/** @param {KafkaRecord} record */
export const idOf = ({ partition, offset }) => `${partition}-${offset}`;

/** @param {Data} data */
async function copy(data) {
  try {
    await navigator.clipboard.writeText(data.text ?? data.base64 ?? "");
    announce(data.text === undefined ? "Copied as Base64." : "Copied.");
  } catch {
    announce("The browser does not let this page copy. Select the text, or download it.");
  }
}

/**
 * @param {Data} data
 * @param {string} name
 */
function download(data, name) {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob([bytesOf(data)], { type: "application/octet-stream" }));
  link.download = name;
  link.click();
  URL.revokeObjectURL(link.href);
}

/**
 * @param {"Key" | "Value"} title
 * @param {Data | null} data
 * @param {string} recordName
 */
function field(title, data, recordName) {
  if (!data || (data.size === 0 && !data.decoded)) {
    const missing = title === "Key" ? "The record has no key." : "The record is a tombstone: it has no value.";
    return html`<section aria-label=${title}><h3>${title}</h3>${muted(data ? "Empty" : missing)}</section>`;
  }
  const state = held(["format", recordName, title, Boolean(data.decoded)], () => ({
    formats: formatsOf(data),
    chosen: 0,
  }));
  const buttons = state.formats.map((format, index) => {
    function choose() {
      state.chosen = index;
      redraw();
    }
    return html`<button aria-pressed=${index === state.chosen} @click=${choose}>${format}</button>`;
  });
  const format = state.formats[state.chosen];
  const shown = (format === "Decoded" && data.decoded) || data;
  const save = () => download(shown, `${recordName}-${title.toLowerCase()}.${shown === data ? "bin" : "json"}`);
  return html`<section aria-label=${title}>
    <header>
      <h3>${title}</h3>
      ${muted(bytes(data.size))}
      <div class="end segments">${buttons}</div>
      <button class="link" ?hidden=${shown.truncated} @click=${() => copy(shown)}>Copy</button>
      <button class="link" ?hidden=${shown.truncated} @click=${save}>Download</button>
    </header>
    ${data.schema && schemaLine(data.schema)} ${data.problem && notice(`Not decoded: ${data.problem}.`)}
    ${guard([shown, format], () => formatted(shown, format))}
  </section>`;
}

/** @param {KafkaRecord} record */
function headerList({ headers, headers_left_out }) {
  const total = headers.length + headers_left_out;
  if (total === 0) return "";
  const rows = headers
    .slice(0, HEADERS_MAX)
    .map(({ key, value }) => html`<dt>${text(key)}</dt><dd>${preview(value, HEADER_CHARACTERS_MAX)}</dd>`);
  return html`<section aria-label="Headers">
    <h3>Headers</h3>
    <dl>${rows}</dl>
    ${total > rows.length ? muted(`And ${count(total - rows.length)} more.`) : ""}
  </section>`;
}

/**
 * @param {Selection} selection
 * @param {string} id
 */
export function recordDetails({ topic, decode }, id) {
  const [partition, offset] = id.split("-");
  const query = { topic, partition, offset, decode };
  const source = held(["record", query], (signal) => new Poll("record", query, Infinity, signal));
  function close() {
    changeQuery({ record: "" });
    focusSoon(document.getElementById(`record-${id}`) ? `record-${id}` : "content");
  }
  /** @param {KeyboardEvent} event */
  const closeOnEscape = (event) => event.key === "Escape" && close();
  /** @param {KafkaRecord} record */
  const content = (record) => [
    field("Key", record.key, `${topic}-${id}`),
    field("Value", record.value, `${topic}-${id}`),
    guard([record], () => headerList(record)),
  ];
  const { data } = source;
  return html`<section id="details" class="details card" aria-label="Record" tabindex="0" @keydown=${closeOnEscape}>
    <header>
      <h2>${text(`Partition ${partition}, offset ${offset}`)}</h2>
      ${data && muted(localTime(data.timestamp))}
      <div class="end actions">
        ${data && changeButton("Resend", () => resendRecords(topic, [data]), { kind: "link" })}
        <button class="link" aria-label="Close" @click=${close}>${icon("close")}</button>
      </div>
    </header>
    ${loaded(source, content)}
  </section>`;
}
