// One topic, with its records, partitions and settings.

/** @import { DescribedTopic, Partition } from "../core/types.js" */
/** @import { Layout } from "../parts/table.js" */
import { bytes, count, counted, UNKNOWN } from "../core/format.js";
import { html } from "../core/lit.js";
import { live } from "../core/poll.js";
import { here } from "../core/route.js";
import { changeButton, destructiveButton } from "../dialogs/buttons.js";
import { deleteTopic } from "../dialogs/delete-topic.js";
import { sendRecord } from "../dialogs/send-record.js";
import { trimTopic } from "../dialogs/trim-topic.js";
import { badge, healthBadge } from "../parts/badges.js";
import { heading, tabs } from "../parts/heading.js";
import { loaded } from "../parts/states.js";
import { listQuery, pagedTable } from "../parts/table.js";
import { muted } from "../parts/text.js";
import { forgetRecords, recordBrowser } from "../records/browser.js";
import { settingsView } from "./settings.js";

/** @param {Partition} row */
const recordsLink = ({ partition }) => html`<a href=${here({ partition })}>Partition ${partition}</a>`;

/** @param {Partition} row */
function replicaBadges({ replicas, in_sync }) {
  return replicas.map((id) => [in_sync.includes(id) ? badge(String(id)) : badge(`${id} out of sync`, "warn"), " "]);
}

/** @type {Layout<Partition>} */
const PARTITIONS = {
  label: "Partitions",
  key: (row) => row.partition,
  columns: [
    { title: "Partition", sort: "partition", cell: recordsLink },
    {
      title: "Leader",
      sort: "leader",
      cell: ({ leader }) => (leader === null ? badge("None", "bad") : `Node ${leader}`),
    },
    { title: "Replicas", cell: replicaBadges },
    { title: "Start offset", kind: "number", cell: (row) => row.start ?? UNKNOWN },
    { title: "End offset", kind: "number", cell: (row) => row.end ?? UNKNOWN },
    { title: "Records", kind: "number", sort: "records", cell: (row) => count(row.records) },
    { title: "Size", kind: "number", sort: "size_bytes", cell: (row) => bytes(row.size_bytes) },
  ],
};

/** @type {Layout<Partition>} */
const TIERED_PARTITIONS = {
  ...PARTITIONS,
  columns: [
    ...PARTITIONS.columns.map((column) => (column.sort === "size_bytes" ? { ...column, title: "Local size" } : column)),
    { title: "Remote size", kind: "number", sort: "remote_size_bytes", cell: (row) => bytes(row.remote_size_bytes) },
  ],
};

/**
 * @param {number | null} size
 * @param {string} place
 */
const sizeIn = (size, place) => (size === null ? `${place} size unknown` : `${bytes(size)} ${place}`);

/** @param {DescribedTopic} topic */
function summary(topic) {
  const facts = [counted(topic.partitions, "partition"), counted(topic.replication_factor, "replica")];
  if (topic.tiered) facts.push(sizeIn(topic.size_bytes, "local"), sizeIn(topic.remote_size_bytes, "remote"));
  else if (topic.size_bytes !== null) facts.push(bytes(topic.size_bytes));
  return [healthBadge(topic), muted(facts.join(" · "))];
}

/** @param {DescribedTopic} topic */
function actions(topic) {
  if (topic.internal) return "";
  return [
    destructiveButton("Trim", () => trimTopic(topic, forgetRecords), { symbol: "trim" }),
    destructiveButton("Delete", () => deleteTopic(topic), { kind: "danger", symbol: "delete" }),
    changeButton("Send record", () => sendRecord(topic), { kind: "primary", symbol: "send" }),
  ];
}

/** @param {string} name */
export function topicPage(name) {
  const details = live("topic", { ...listQuery(), search: undefined, name });
  const known = details.data?.topic;
  return [
    heading(name, { parent: "topics", beside: known && summary(known), action: known && actions(known) }),
    loaded(details, ({ topic, partitions }) =>
      tabs({
        records: () => recordBrowser(topic),
        partitions: () => pagedTable(topic.tiered ? TIERED_PARTITIONS : PARTITIONS, partitions),
        settings: () => settingsView({ kind: "topic", name }),
      }),
    ),
  ];
}
