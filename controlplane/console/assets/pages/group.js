// One group, with its lag, offsets, members and settings.

/** @import { Group, GroupDetails, Member, Position } from "../core/types.js" */
/** @import { ChartLayout } from "../parts/chart.js" */
/** @import { Layout } from "../parts/table.js" */
import { compact, count, ranges, UNKNOWN, words } from "../core/format.js";
import { html } from "../core/lit.js";
import { live } from "../core/poll.js";
import { address } from "../core/route.js";
import { held } from "../core/screen.js";
import { changeButton } from "../dialogs/buttons.js";
import { moveOffsets } from "../dialogs/move-offsets.js";
import { stateBadge } from "../parts/badges.js";
import { chart } from "../parts/chart.js";
import { figures, heading, tabs } from "../parts/heading.js";
import { empty, loaded } from "../parts/states.js";
import { listQuery, pagedTable, pageOf, searchBar } from "../parts/table.js";
import { assignment, link, muted, text } from "../parts/text.js";
import { settingsView } from "./settings.js";

const HISTORY_MS = 600_000;

/** @typedef {{ time: number, group: Group }} Sample */

/** @type {ChartLayout<Sample>} */
const LAG = {
  title: "Lag since this page opened",
  series: { Records: (sample) => sample.group.lag },
  format: compact,
  steps: Array.from({ length: 19 }, (_, power) => [1, 2, 5].map((digit) => digit * 10 ** power)).flat(),
};

/** @param {Position} position */
function nextRecords({ topic, partition, offset }) {
  if (offset === null) return UNKNOWN;
  const target = address("topics", topic, { partition, from: "offset", offset });
  return html`<a href=${target} title="Show the records that the group reads next">${offset}</a>`;
}

/** @type {Layout<Position>} */
const OFFSETS = {
  label: "Offsets",
  key: (row) => `${row.topic} ${row.partition}`,
  columns: [
    { title: "Topic", kind: "name", sort: "topic", cell: (row) => link("topics", row.topic) },
    { title: "Partition", cell: (row) => row.partition },
    { title: "Member", kind: "name", cell: (row) => muted(text(row.member_id ?? UNKNOWN)) },
    { title: "Offset", kind: "number", cell: nextRecords },
    { title: "End offset", kind: "number", cell: (row) => row.end ?? UNKNOWN },
    { title: "Lag", kind: "number", sort: "lag", cell: (row) => count(row.lag) },
  ],
};

/** @param {Member} member Only the members of a streams group have tasks. */
function taskList({ tasks }) {
  return Object.entries(tasks ?? {}).flatMap(([role, subtopologies]) =>
    Object.entries(subtopologies).map(
      ([name, ids]) => html`<div>${words(role)} tasks of subtopology ${text(name)}: ${muted(ranges(ids))}</div>`,
    ),
  );
}

/** @type {Layout<Member>} */
const MEMBERS = {
  label: "Members",
  key: (member) => member.member_id,
  columns: [
    { title: "Client", kind: "name", cell: (member) => text(member.client_id) },
    { title: "Member", kind: "name", cell: (member) => muted(text(member.member_id)) },
    { title: "Instance", cell: (member) => text(member.instance_id ?? UNKNOWN) },
    { title: "Host", cell: (member) => text(member.host) },
    { title: "Partitions", kind: "name", cell: (member) => [assignment(member.assignment), taskList(member)] },
  ],
};

/**
 * One sample for each answer of the server.
 * @param {Group} group
 */
function lagHistory(group) {
  const history = held(["lag", group.name], () => ({ samples: /** @type {Sample[]} */ ([]) }));
  if (history.samples.at(-1)?.group !== group) {
    const time = Date.now();
    history.samples = [...history.samples.filter((sample) => sample.time > time - HISTORY_MS), { time, group }];
  }
  return history.samples;
}

/** @param {GroupDetails} details */
function content({ group, members, topics, offsets }) {
  const found = pageOf(members, (member) =>
    [member.client_id, member.member_id, member.instance_id, member.host].join(),
  );
  const facts = {
    Lag: count(group.lag),
    Members: count(members.length),
    Topics: count(topics.length),
    Kind: words(group.kind),
  };
  return [
    html`<div class="summary">${figures(facts)}${chart(LAG, lagHistory(group))}</div>`,
    tabs({
      offsets: () => [
        searchBar("Search topics"),
        pagedTable(OFFSETS, offsets, empty("No offsets", "The group has none for a topic that you may describe.")),
      ],
      members: () => [
        searchBar("Search members"),
        pagedTable(MEMBERS, found, empty("No members", "No consumer of this group is running.", "groups")),
      ],
      settings: () => settingsView({ kind: "group", name: group.name }),
    }),
  ];
}

/** @param {string} name */
export function groupPage(name) {
  const details = live("group", { ...listQuery(), name });
  const { data } = details;
  return [
    heading(name, {
      parent: "groups",
      beside: data && stateBadge(data.group.state),
      action: data && changeButton("Move offsets", () => moveOffsets(data), { kind: "primary" }),
    }),
    loaded(details, content),
  ];
}
