// The dialog that deletes the oldest records. It shows the loss first, and then deletes exactly that.

/** @import { Cut, Topic, TrimPlan } from "../core/types.js" */
/** @import { Values } from "../parts/fields.js" */
/** @import { Layout } from "../parts/table.js" */
import { post } from "../core/api.js";
import { count, counted, localTime } from "../core/format.js";
import { html } from "../core/lit.js";
import { offsetInput, optionalNumber, partitionInput, select, timeInput, typedTime } from "../parts/fields.js";
import { notice } from "../parts/states.js";
import { table } from "../parts/table.js";
import { muted } from "../parts/text.js";
import { openDialog } from "./dialog.js";

const LIMITS = { time: "A time", offset: "An offset", end: "The end (all records)" };

/** @type {Layout<Cut>} */
const CUTS = {
  label: "Preview",
  key: (cut) => cut.partition,
  columns: [
    { title: "Partition", cell: (cut) => cut.partition },
    { title: "Start", kind: "number", cell: (cut) => cut.old },
    { title: "New start", kind: "number", cell: (cut) => cut.new },
    { title: "Lost", kind: "number", cell: (cut) => count(BigInt(cut.new) - BigInt(cut.old)) },
    { title: "Kept", kind: "number", cell: (cut) => count(BigInt(cut.end) - BigInt(cut.new)) },
  ],
};

/** @param {TrimPlan} plan */
function preview({ items, total, records, time }) {
  if (total === 0) return html`<p role="status">No record lies before that, so there is nothing to delete.</p>`;
  const limit = time === null ? "" : ` before ${localTime(time)}`;
  const loss = `This deletes up to ${counted(records, "record")}${limit} in ${counted(total, "partition")}.`;
  return [
    table(CUTS, items),
    total > items.length ? muted(`And ${count(total - items.length)} more.`) : "",
    notice(`${loss} Groups that have not read them miss them. Nothing can undo that.`, "bad"),
  ];
}

/**
 * @param {Topic} topic
 * @param {() => void} onTrimmed
 */
export function trimTopic({ name, partitions }, onTrimmed) {
  /** @type {{ values: string, plan: TrimPlan } | undefined} */
  let shown;
  /** @param {Values} values */
  const planned = (values) => (shown?.values === JSON.stringify(values) ? shown.plan : undefined);
  openDialog({
    title: `Trim the topic ${name}`,
    action: (values) => (planned(values)?.total ? "Delete the records" : "Preview"),
    destroys: (values) => Boolean(planned(values)?.total),
    fields(values) {
      const { before = "time" } = values;
      const plan = planned(values);
      return html`<div class="row">
          ${select("Delete the records before", "before", LIMITS)}
          ${before === "offset" ? offsetInput() : ""} ${before === "time" ? timeInput("7d ago") : ""}
          ${partitionInput(partitions, "All")}
        </div>
        ${plan && preview(plan)}`;
    },
    async submit(values) {
      const confirmed = planned(values);
      if (confirmed?.total) {
        await post("topic/trim", { topic: name, id: confirmed.id, cuts: confirmed.cuts }).finally(onTrimmed);
        return `Trimmed ${counted(confirmed.total, "partition")} of ${name}.`;
      }
      const { before, offset, time, partition } = values;
      const asked = { topic: name, before, offset, ...typedTime(time), partition: optionalNumber(partition) };
      shown = { values: JSON.stringify(values), plan: await post("topic/plan-trim", asked) };
      return undefined;
    },
  });
}
