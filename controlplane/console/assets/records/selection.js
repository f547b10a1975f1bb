// The form that selects records. It writes the selection into the address.

/** @import { DescribedTopic } from "../core/types.js" */
/** @import { Selection } from "./feed.js" */
import { localTime } from "../core/format.js";
import { html } from "../core/lit.js";
import { changeQuery, route } from "../core/route.js";
import * as fields from "../parts/fields.js";

const STARTS = { newest: "The newest", start: "The start", offset: "An offset", time: "A time" };
/** Older bookmarks have a time in milliseconds. */
const MILLISECONDS = /^\d{12,}$/;

/** @param {DescribedTopic} topic */
const hasSchemas = ({ schemas }) => Object.values(schemas).includes(true);

/**
 * @param {DescribedTopic} topic
 * @returns {Selection}
 */
export function selectionOf(topic) {
  const { from = "newest", partition, offset, time, filter, committed, raw } = route().query;
  return {
    topic: topic.name,
    from,
    partition: fields.optionalNumber(partition),
    offset,
    ...fields.typedTime(time && MILLISECONDS.test(time) ? localTime(Number(time)) : time),
    filter,
    committed: Boolean(committed),
    decode: hasSchemas(topic) && !raw,
  };
}

/** @param {Event & { currentTarget: HTMLFormElement }} event */
function apply(event) {
  event.preventDefault();
  const { from, partition, offset = "0", time, filter, committed, raw } = fields.valuesOf(event.currentTarget);
  if (!(event.target instanceof HTMLSelectElement) && !event.currentTarget.checkValidity()) return;
  changeQuery({
    from: from !== "newest" && from,
    offset: from === "offset" && offset,
    time: from === "time" && (time || fields.DEFAULT_TIME),
    partition,
    filter,
    committed,
    raw,
    record: "",
  });
}

/**
 * @param {DescribedTopic} topic
 * @param {Selection} selection
 */
export function selectionForm(topic, { from, partition, offset, time, filter, committed, decode }) {
  return html`<form class="toolbar selection" @change=${apply} @search=${apply} @submit=${apply}>
    ${fields.select("Read from", "from", STARTS, from)}
    ${from === "offset" ? fields.offsetInput(offset) : ""} ${from === "time" ? fields.timeInput(time) : ""}
    ${fields.partitionInput(topic.partitions, "All", partition)}
    ${fields.input("Filter", "filter", { type: "search", value: filter, placeholder: "Text in key, value or header" })}
    ${fields.checkBox("Committed only", "committed", committed)}
    ${hasSchemas(topic) ? fields.checkBox("Raw bytes", "raw", !decode) : ""}
    <button>Apply</button>
  </form>`;
}
