// One node, with its drives and its settings.

/** @import { Drive } from "../core/types.js" */
/** @import { Layout } from "../parts/table.js" */
import { bytes, count } from "../core/format.js";
import { html } from "../core/lit.js";
import { live } from "../core/poll.js";
import { badge, stateBadge } from "../parts/badges.js";
import { figures, heading } from "../parts/heading.js";
import { space } from "../parts/space.js";
import { table } from "../parts/table.js";
import { muted, text } from "../parts/text.js";
import { settingsView } from "./settings.js";

/** @type {Layout<Drive>} */
const DRIVES = {
  label: "Drives",
  key: (drive) => drive.name,
  columns: [
    { title: "Drive", kind: "name", cell: (drive) => text(drive.name) },
    { title: "State", cell: (drive) => html`${stateBadge(drive.state)} ${drive.cordoned ? badge("Cordoned") : ""}` },
    { title: "Space", cell: space },
    { title: "Data", kind: "number", cell: (drive) => bytes(drive.size_bytes) },
    { title: "Replicas", kind: "number", cell: (drive) => count(drive.replica_count) },
    { title: "Incoming", kind: "number", cell: (drive) => count(drive.incoming.length) },
  ],
};

/** @param {string} name */
export function nodePage(name) {
  const node = live("overview").data?.nodes.find(({ id }) => String(id) === name);
  return [
    heading(`Node ${name}`, {
      parent: "nodes",
      beside: node && stateBadge(node.state),
      action: node?.address && muted(text(node.address)),
    }),
    figures({
      Leaders: count(node?.leader_count),
      Replicas: count(node?.replica_count),
      Data: bytes(node?.size_bytes),
      "Free space": bytes(node?.free_bytes),
      "Total space": bytes(node?.total_bytes),
    }),
    node?.drives.length ? table(DRIVES, node.drives) : "",
    settingsView({ kind: "node", name }),
  ];
}
