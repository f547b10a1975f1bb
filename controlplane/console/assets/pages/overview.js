// The health of the cluster, its traffic and its nodes.

/** @import { Node, Overview, Point } from "../core/types.js" */
/** @import { ChartLayout } from "../parts/chart.js" */
/** @import { Layout } from "../parts/table.js" */
import { bytes, compact, count, duration, UNKNOWN, words } from "../core/format.js";
import { html } from "../core/lit.js";
import { live } from "../core/poll.js";
import { address } from "../core/route.js";
import { badge, stateBadge } from "../parts/badges.js";
import { chart } from "../parts/chart.js";
import { figures, heading } from "../parts/heading.js";
import { space } from "../parts/space.js";
import { loaded, notice } from "../parts/states.js";
import { table } from "../parts/table.js";
import { muted, text } from "../parts/text.js";

/**
 * @param {"produce" | "fetch"} api
 * @param {string} remark
 * @returns {ChartLayout<Point>}
 */
const latency = (api, remark = "") => ({
  title: `${words(api)} latency${remark}`,
  series: { p50: (point) => point[api].p50, p99: (point) => point[api].p99, "p99.9": (point) => point[api].p999 },
  format: (seconds) => duration(seconds * 1000),
});

/** @type {Point[]} */
const NO_POINTS = [];

/** @type {ChartLayout<Point>[]} */
const CHARTS = [
  {
    title: "Throughput",
    series: { Produce: (point) => point.produce_bytes, "Fetch and replication": (point) => point.fetch_bytes },
    format: (rate) => `${bytes(rate)}/s`,
    steps: Array.from({ length: 50 }, (_, power) => 2 ** power),
  },
  {
    title: "Requests",
    series: { Produce: (point) => point.produce.rate, Fetch: (point) => point.fetch.rate },
    format: (rate) => `${compact(rate)}/s`,
  },
  latency("produce"),
  latency("fetch", ", with the wait for records"),
];

/** @param {Node} node */
function nodeName({ id, is_controller }) {
  return html`<a href=${address("nodes", id)}>Node ${id}</a> ${is_controller ? badge("Controller") : ""}`;
}

/** @type {Layout<Node>} */
const NODES = {
  label: "Nodes",
  key: (node) => node.id,
  columns: [
    { title: "Node", cell: nodeName },
    { title: "State", cell: (node) => stateBadge(node.state) },
    { title: "Address", cell: (node) => [text(node.address ?? UNKNOWN), node.rack && muted(text(` in ${node.rack}`))] },
    { title: "Space", cell: space },
    { title: "Data", kind: "number", cell: (node) => bytes(node.size_bytes) },
    { title: "Leaders", kind: "number", cell: (node) => count(node.leader_count) },
    { title: "Replicas", kind: "number", cell: (node) => count(node.replica_count) },
  ],
};

/** @param {boolean} warned Whether the page already says that the cluster is away. */
function charts(warned) {
  const { data, failure } = live("charts");
  const note = warned ? "" : (failure?.message ?? data?.note);
  const points = data?.points ?? NO_POINTS;
  return html`${note && notice(note)}<div class="charts">${CHARTS.map((layout) => chart(layout, points))}</div>`;
}

/** @param {string[]} findings */
const sentences = (findings) => findings.map((line) => `${line.charAt(0).toUpperCase()}${line.slice(1)}.`).join("\n");

/** @param {Overview} cluster */
function summary(cluster) {
  const { nodes } = cluster;
  const free = nodes.flatMap((node) => node.free_bytes ?? []);
  return figures({
    "Nodes up": `${nodes.filter((node) => node.state === "up").length} of ${nodes.length}`,
    "Topics, with internal": count(cluster.topics),
    Partitions: count(cluster.partitions),
    "Under-replicated": count(cluster.under_replicated_partitions),
    Offline: count(cluster.offline_partitions),
    "Free space": free.length > 0 ? bytes(free.reduce((sum, part) => sum + part)) : UNKNOWN,
  });
}

export function overviewPage() {
  const overview = live("overview");
  const { data, failure } = overview;
  const health = data?.healthy ? badge("Healthy", "good") : badge("Unhealthy", "bad");
  return [
    heading("Overview", {
      beside: data && !failure ? health : "",
      action: data?.cluster_id && muted(html`Cluster <code>${text(data.cluster_id)}</code>`),
    }),
    loaded(overview, (cluster) => [
      cluster.problems.length > 0 ? notice(sentences(cluster.problems), "bad") : "",
      cluster.warnings.length > 0 ? notice(sentences(cluster.warnings)) : "",
      summary(cluster),
      charts(failure !== undefined),
      table(NODES, cluster.nodes),
    ]),
  ];
}
