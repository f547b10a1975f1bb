// The dialog that sends one record.

/** @import { DescribedTopic } from "../core/types.js" */
/** @import { Values } from "../parts/fields.js" */
import { post } from "../core/api.js";
import { words } from "../core/format.js";
import { html } from "../core/lit.js";
import { input, optionalNumber, pairs, partitionInput, select, textArea } from "../parts/fields.js";
import { openDialog } from "./dialog.js";

/** @typedef {"key" | "value"} Part */

/**
 * @param {DescribedTopic} topic
 * @param {Part} part
 */
function formats({ schemas }, part) {
  return {
    text: "Text",
    base64: "Base64",
    ...(schemas[`${part}_file`] && { file: "JSON, by the schema file" }),
    ...(schemas.registry && { subject: "JSON, by a subject" }),
  };
}

/**
 * @param {string} topic
 * @param {Part} part
 */
function subjectFields(topic, part) {
  return html`<div class="row">
    ${input(`${words(part)} subject`, `${part}Subject`, { value: `${topic}-${part}`, required: true })}
    ${input(`${words(part)} message`, `${part}Message`, { placeholder: "The first one, for Protobuf" })}
  </div>`;
}

/**
 * @param {Values} values
 * @param {Part} part
 */
function encoded(values, part) {
  const format = values[`${part}Format`];
  const typed = values[part] ?? "";
  if (format === "none") return undefined;
  if (format === "base64") return { base64: typed.replace(/\s/g, "") };
  if (format === "text") return { text: typed };
  const message = values[`${part}Message`]?.trim() || undefined;
  return { encode: { json: typed, subject: values[`${part}Subject`]?.trim(), message } };
}

/** @param {DescribedTopic} topic */
export function sendRecord(topic) {
  const { name, partitions } = topic;
  openDialog({
    title: `Send a record to ${name}`,
    action: () => "Send",
    fields: ({ keyFormat, valueFormat }) => html`
      ${input("Key", "key", { placeholder: "No key" })}
      <fieldset ?disabled=${valueFormat === "none"}>${textArea("Value", "value", { rows: 6 })}</fieldset>
      ${textArea("Headers, one on each line (optional)", "headers", { rows: 2, placeholder: "NAME=VALUE" })}
      <div class="row">
        ${select("Key format", "keyFormat", formats(topic, "key"))}
        ${select("Value format", "valueFormat", { ...formats(topic, "value"), none: "Tombstone" })}
        ${partitionInput(partitions, "Automatic")}
      </div>
      ${keyFormat === "subject" ? subjectFields(name, "key") : ""}
      ${valueFormat === "subject" ? subjectFields(name, "value") : ""}`,
    async submit(values) {
      const { partition, offset } = await post("records", {
        topic: name,
        partition: optionalNumber(values.partition),
        key: values.key ? encoded(values, "key") : undefined,
        value: encoded(values, "value"),
        headers: pairs(values.headers).map(({ key, value }) => ({ key, value: { text: value } })),
      });
      return `Sent the record to partition ${partition}, at offset ${offset}.`;
    },
  });
}
