// The dialog that moves the offsets of a group. It shows the effect before it changes anything.

/** @import { GroupDetails, Move, Moves } from "../core/types.js" */
/** @import { Values } from "../parts/fields.js" */
/** @import { Layout } from "../parts/table.js" */
import { post } from "../core/api.js";
import { count, counted, UNKNOWN } from "../core/format.js";
import { html } from "../core/lit.js";
import { input, offsetInput, optionalNumber, select, timeInput, typedTime } from "../parts/fields.js";
import { notice } from "../parts/states.js";
import { table } from "../parts/table.js";
import { muted, text } from "../parts/text.js";
import { openDialog } from "./dialog.js";

const TARGETS = { start: "The start", end: "The end", offset: "An offset", time: "A time" };

/** @param {Move} move */
function effect(move) {
  if (move.old === null) return UNKNOWN;
  const distance = BigInt(move.new) - BigInt(move.old);
  if (distance === 0n) return "None";
  return distance > 0n ? `Skips ${count(distance)}` : `Repeats ${count(-distance)}`;
}

/** @type {Layout<Move>} */
const MOVES = {
  label: "Preview",
  key: (move) => `${move.topic} ${move.partition}`,
  columns: [
    { title: "Topic", cell: (move) => text(move.topic) },
    { title: "Partition", kind: "number", cell: (move) => move.partition },
    { title: "From", kind: "number", cell: (move) => move.old ?? UNKNOWN },
    { title: "To", kind: "number", cell: (move) => move.new },
    { title: "Effect", cell: effect },
  ],
};

/** @param {Moves} moves */
function preview({ items, total }) {
  return [table(MOVES, items), total > items.length ? muted(`And ${count(total - items.length)} more.`) : ""];
}

/** @param {GroupDetails} details */
export function moveOffsets({ group, members, topics }) {
  const choices = { "": "All topics of the group", ...Object.fromEntries(topics.map(({ topic }) => [topic, topic])) };
  /** @type {{ values: string, moves: Moves } | undefined} */
  let plan;
  /** @param {Values} values */
  const planned = (values) => (plan?.values === JSON.stringify(values) ? plan.moves : undefined);
  openDialog({
    title: `Move the offsets of ${group.name}`,
    action: (values) => (planned(values) ? "Move" : "Preview"),
    fields(values) {
      const moves = planned(values);
      const active = plan?.moves.active_members ?? members.length;
      return html`
        ${active > 0 ? notice("Only a group without members can move. Stop its consumers first.") : ""}
        <div class="row">
          ${topics.length > 0 ? select("Topic", "topic", choices, "") : input("Topic", "topic", { required: true })}
          ${values.topic && input("Partition", "partition", { type: "number", min: 0, placeholder: "All" })}
        </div>
        <div class="row">
          ${select("Move to", "to", TARGETS)}
          ${values.to === "offset" ? offsetInput() : ""} ${values.to === "time" ? timeInput() : ""}
        </div>
        ${moves && preview(moves)}`;
    },
    async submit(values) {
      const confirmed = planned(values);
      const moves = await post("group/seek", {
        group: group.name,
        topic: values.topic || undefined,
        partition: optionalNumber(values.partition),
        to: values.to,
        offset: values.offset,
        ...typedTime(values.time),
        // “10m ago” means a later time now than in the preview.
        ...(typeof confirmed?.time === "number" && { time: confirmed.time }),
        dry_run: !confirmed,
      });
      plan = { values: JSON.stringify(values), moves };
      return confirmed ? `Moved ${counted(moves.total, "offset")}.` : undefined;
    },
  });
}
