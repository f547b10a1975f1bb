// The free space of a node or a drive.

import { bytes, UNKNOWN } from "../core/format.js";
import { html } from "../core/lit.js";
import { muted } from "./text.js";

/** @param {{ total_bytes: number | null, free_bytes: number | null }} owner */
export function space({ total_bytes: total, free_bytes: free }) {
  if (!total || free === null) return UNKNOWN;
  return html`<meter aria-label="Used space" value=${1 - free / total} low="0.8" high="0.9" optimum="0"></meter>
    ${bytes(free)} ${muted(`free of ${bytes(total)}`)}`;
}
