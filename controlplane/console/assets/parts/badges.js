// States as coloured words. The colour never carries the meaning alone.

/** @import { PartitionHealth } from "../core/types.js" */
import { count, words } from "../core/format.js";
import { html } from "../core/lit.js";

/** @typedef {"good" | "warn" | "bad" | "neutral"} Tone */

/** @type {Partial<Record<string, Tone>>} States of nodes, drives, groups and transactions. Others are transitions. */
const TONES = {
  Up: "good",
  Online: "good",
  Stable: "good",
  Ongoing: "good",
  Empty: "neutral",
  Dead: "bad",
  Down: "bad",
  Failed: "bad",
  Unreachable: "bad",
};

/**
 * @param {string} label
 * @param {Tone} tone
 */
export const badge = (label, tone = "neutral") => html`<span class="badge ${tone}">${label}</span>`;

/** @param {string} state */
export const stateBadge = (state) => badge(words(state), TONES[words(state)] ?? "warn");

/** @param {PartitionHealth} health */
export function healthBadge({ offline_partitions: offline, under_replicated_partitions: lagging }) {
  if (offline > 0) return badge(`${count(offline)} offline`, "bad");
  return lagging > 0 ? badge(`${count(lagging)} under-replicated`, "warn") : badge("Healthy", "good");
}
