// The dialog that downloads records. The browser writes the file as it arrives, so it may have any size.

/** @import { Topic } from "../core/types.js" */
/** @import { Selection } from "../records/feed.js" */
import { post } from "../core/api.js";
import { html } from "../core/lit.js";
import { queryString } from "../core/route.js";
import * as fields from "../parts/fields.js";
import { openDialog } from "./dialog.js";

const STARTS = { start: "The start", offset: "An offset", time: "A time" };

/**
 * @param {Topic} topic
 * @param {Selection} selection What the page shows.
 */
export function exportRecords(topic, selection) {
  const first = selection.from in STARTS ? selection.from : "start";
  const amount = { type: "number", min: 1, max: Number.MAX_SAFE_INTEGER, placeholder: "All" };
  openDialog({
    title: `Export records of ${topic.name}`,
    action: () => "Download",
    fields: ({ from = first }) => html`
      <div class="row">
        ${fields.select("Read from", "from", STARTS, first)}
        ${from === "offset" ? fields.offsetInput(selection.offset) : ""}
        ${from === "time" ? fields.timeInput(selection.time) : ""}
        ${fields.partitionInput(topic.partitions, "All", selection.partition)}
      </div>
      <div class="row">
        ${fields.input("Filter", "filter", { value: selection.filter, placeholder: "Text in key, value or header" })}
        ${fields.input("Records at most", "limit", amount)}
      </div>
      ${fields.checkBox("Committed only", "committed", selection.committed)}
      <p class="muted">
        The file has a line of JSON for each record up to the present end, with its exact bytes.
        <code>pollux produce TOPIC --input json --file FILE</code> sends them again.
      </p>`,
    async submit({ from, offset, time, partition, filter, limit, committed }) {
      const asked = {
        topic: topic.name,
        from,
        offset,
        ...fields.typedTime(time),
        partition: fields.optionalNumber(partition),
        committed: Boolean(committed),
      };
      // A browser does not show why a download is refused. This request does.
      const { unavailable } = await post("records/read", { ...asked, limit: 1 });
      if (unavailable > 0) throw new Error("A partition has no leader. Try again later, or export other partitions.");
      const query = { ...asked, filter, decode: selection.decode, limit: fields.optionalNumber(limit) };
      const link = document.createElement("a");
      link.href = `api/records/export${queryString(query)}`;
      link.download = "";
      link.click();
      return "The download has begun.";
    },
  });
}
