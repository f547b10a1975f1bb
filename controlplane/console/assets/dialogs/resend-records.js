// The dialog that sends stored records again. It names only their offsets, and the server copies their bytes.

/** @import { KafkaRecord } from "../core/types.js" */
import { post } from "../core/api.js";
import { counted } from "../core/format.js";
import { html } from "../core/lit.js";
import { checkBox, input } from "../parts/fields.js";
import { openDialog } from "./dialog.js";

/**
 * @param {string} topic
 * @param {KafkaRecord[]} chosen
 */
export function resendRecords(topic, chosen) {
  const records = chosen.map(({ partition, offset }) => ({ partition, offset }));
  const amount = counted(records.length, "record");
  openDialog({
    title: `Resend ${amount} of ${topic}`,
    action: () => `Send ${amount}`,
    fields: () => html`
      ${input("To the topic", "to", { value: topic, required: true })}
      <div>
        ${checkBox("Keep the partition, instead of choosing it by the key", "keepPartition", true)}
        ${checkBox("Keep the timestamp, instead of the present time", "keepTimestamp")}
      </div>
      <p class="muted">A copy has the exact bytes of the key, the value and the headers. The original stays.</p>`,
    async submit(values) {
      const to = values.to?.trim();
      const { sent, missing, partition, offset } = await post("records/resend", {
        topic,
        records,
        to,
        keep_partition: Boolean(values.keepPartition),
        keep_timestamp: Boolean(values.keepTimestamp),
      });
      if (records.length === 1) return `Sent the record to partition ${partition} of ${to}, at offset ${offset}.`;
      const lost = missing > 0 ? ` The topic no longer has ${counted(missing, "record")}.` : "";
      return `Sent ${counted(sent, "record")} to ${to}.${lost}`;
    },
  });
}
