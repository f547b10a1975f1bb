// The dialog that creates a topic.

import { post } from "../core/api.js";
import { html } from "../core/lit.js";
import { address } from "../core/route.js";
import { input, optionalNumber, pairs, textArea } from "../parts/fields.js";
import { openDialog } from "./dialog.js";

export function createTopic() {
  const amount = { type: "number", min: 1, placeholder: "The cluster's default" };
  const example = "For example: retention.ms=7d";
  openDialog({
    title: "Create a topic",
    action: () => "Create",
    fields: () => html`
      ${input("Name", "name", { required: true, placeholder: "Letters, digits, dots, hyphens and underscores" })}
      <div class="row">
        ${input("Partitions", "partitions", { ...amount, max: 2 ** 31 - 1 })}
        ${input("Replication factor", "replicas", { ...amount, max: 2 ** 15 - 1 })}
      </div>
      ${textArea("Settings, one on each line (optional)", "settings", { rows: 3, placeholder: example })}`,
    async submit(values) {
      const name = values.name?.trim() ?? "";
      await post("topics", {
        name,
        partitions: optionalNumber(values.partitions),
        replication_factor: optionalNumber(values.replicas),
        settings: Object.fromEntries(pairs(values.settings).map(({ key, value }) => [key.trim(), value.trim()])),
      });
      location.hash = address("topics", name);
      return `Created the topic ${name}.`;
    },
  });
}
