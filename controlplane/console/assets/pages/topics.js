// The list of topics.

/** @import { Topic } from "../core/types.js" */
/** @import { Layout } from "../parts/table.js" */
import { bytes, count } from "../core/format.js";
import { html } from "../core/lit.js";
import { live } from "../core/poll.js";
import { route } from "../core/route.js";
import { changeButton } from "../dialogs/buttons.js";
import { createTopic } from "../dialogs/create-topic.js";
import { badge, healthBadge } from "../parts/badges.js";
import { heading } from "../parts/heading.js";
import { empty, loaded } from "../parts/states.js";
import { listQuery, pagedTable, searchBar } from "../parts/table.js";
import { link } from "../parts/text.js";

/** @param {Topic} topic */
const topicName = ({ name, internal }) => html`${link("topics", name)} ${internal ? badge("Internal") : ""}`;

/** @type {Layout<Topic>} */
const TOPICS = {
  label: "Topics",
  key: (topic) => topic.name,
  columns: [
    { title: "Name", kind: "name", sort: "name", cell: topicName },
    { title: "Health", cell: healthBadge },
    { title: "Partitions", kind: "number", sort: "partitions", cell: (topic) => count(topic.partitions) },
    { title: "Replicas", kind: "number", sort: "replication_factor", cell: (topic) => topic.replication_factor },
    { title: "Size", kind: "number", sort: "size_bytes", cell: (topic) => bytes(topic.size_bytes) },
  ],
};

export function topicsPage() {
  const topics = live("topics", { ...listQuery(), internal: route().query.internal });
  const advice = html`This list has the topics that you may describe.<br />
    <code>pollux topic create NAME</code> creates one.`;
  return [
    heading("Topics", {
      beside: topics.data && badge(count(topics.data.total)),
      action: changeButton("Create topic", createTopic, { kind: "primary", symbol: "plus" }),
    }),
    searchBar("Search topics", { internal: "Show internal topics" }),
    loaded(topics, (list) => pagedTable(TOPICS, list, empty("No topics", advice, "topics"))),
  ];
}
