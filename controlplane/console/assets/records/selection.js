// The form that selects records. It writes the selection into the address.

/** @import { Topic } from "../core/types.js" */
/** @import { Selection } from "./feed.js" */
import { localTime } from "../core/format.js";
import { html } from "../core/lit.js";
import { changeQuery, route } from "../core/route.js";
import * as fields from "../parts/fields.js";

const STARTS = { newest: "The newest", start: "The start", offset: "An offset", time: "A time" };
/** Older bookmarks have a time in milliseconds. */
const MILLISECONDS = /^\d{12,}$/;

/**
 * @param {string} topic
 * @returns {Selection}
 */
export function selectionOf(topic) {
  const { from = "newest", partition, offset, time, filter, committed } = route().query;
  return {
    topic,
    from,
    partition: fields.optionalNumber(partition),
    offset,
    ...fields.typedTime(time && MILLISECONDS.test(time) ? localTime(Number(time)) : time),
    filter,
    committed: Boolean(committed),
  };
}

/** @param {Event & { currentTarget: HTMLFormElement }} event */
function apply(event) {
  event.preventDefault();
  const { from, partition, offset = "0", time, filter, committed } = fields.valuesOf(event.currentTarget);
  if (!(event.target instanceof HTMLSelectElement) && !event.currentTarget.checkValidity()) return;
  changeQuery({
    from: from !== "newest" && from,
    offset: from === "offset" && offset,
    time: from === "time" && (time || fields.DEFAULT_TIME),
    partition,
    filter,
    committed,
    record: "",
  });
}

/**
 * @param {Topic} topic
 * @param {Selection} selection
 */
export function selectionForm(topic, { from, partition, offset, time, filter, committed }) {
  return html`<form class="toolbar selection" @change=${apply} @search=${apply} @submit=${apply}>
    ${fields.select("Read from", "from", STARTS, from)}
    ${from === "offset" ? fields.offsetInput(offset) : ""} ${from === "time" ? fields.timeInput(time) : ""}
    ${fields.partitionInput(topic.partitions, "All", partition)}
    ${fields.input("Filter", "filter", { type: "search", value: filter, placeholder: "Text in key, value or header" })}
    ${fields.checkBox("Committed only", "committed", committed)}
    <button>Apply</button>
  </form>`;
}
