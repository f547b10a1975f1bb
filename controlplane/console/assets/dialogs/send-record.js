// The dialog that sends one record.

/** @import { Topic } from "../core/types.js" */
import { post } from "../core/api.js";
import { html } from "../core/lit.js";
import { input, optionalNumber, pairs, partitionInput, select, textArea } from "../parts/fields.js";
import { openDialog } from "./dialog.js";

const FORMATS = { text: "Text", base64: "Base64" };

/**
 * @param {string | undefined} format
 * @param {string | undefined} typed
 */
function encoded(format, typed = "") {
  if (format === "none") return undefined;
  return format === "base64" ? { base64: typed.replace(/\s/g, "") } : { text: typed };
}

/** @param {Topic} topic */
export function sendRecord({ name, partitions }) {
  openDialog({
    title: `Send a record to ${name}`,
    action: () => "Send",
    fields: ({ valueFormat }) => html`
      ${input("Key", "key", { placeholder: "No key" })}
      <fieldset ?disabled=${valueFormat === "none"}>${textArea("Value", "value", { rows: 6 })}</fieldset>
      ${textArea("Headers, one on each line (optional)", "headers", { rows: 2, placeholder: "NAME=VALUE" })}
      <div class="row">
        ${select("Key format", "keyFormat", FORMATS)}
        ${select("Value format", "valueFormat", { ...FORMATS, none: "Tombstone" })}
        ${partitionInput(partitions, "Automatic")}
      </div>`,
    async submit(values) {
      const { partition, offset } = await post("records", {
        topic: name,
        partition: optionalNumber(values.partition),
        key: values.key ? encoded(values.keyFormat, values.key) : undefined,
        value: encoded(values.valueFormat, values.value),
        headers: pairs(values.headers).map(({ key, value }) => ({ key, value: { text: value } })),
      });
      return `Sent the record to partition ${partition}, at offset ${offset}.`;
    },
  });
}
