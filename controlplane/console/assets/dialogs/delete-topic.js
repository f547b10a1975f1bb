// The dialog that deletes a topic. It says what is lost, and asks for the name.

/** @import { DescribedTopic } from "../core/types.js" */
import { post } from "../core/api.js";
import { bytes, counted } from "../core/format.js";
import { input } from "../parts/fields.js";
import { notice } from "../parts/states.js";
import { openDialog } from "./dialog.js";

/** @param {DescribedTopic} topic */
function loss({ partitions, records, size_bytes, tiered, remote_size_bytes }) {
  const amount = records === null ? "all records" : `up to ${counted(records, "record")}`;
  const size = size_bytes === null ? "" : ` (${bytes(size_bytes)})`;
  const remoteSize = remote_size_bytes === null ? "" : ` (${bytes(remote_size_bytes)})`;
  const remote = tiered ? `, the copies in the object store${remoteSize}` : "";
  return `This deletes ${counted(partitions, "partition")} with ${amount}${size}${remote}, the topic's settings, \
and the offsets of all groups in it. Nothing can undo that.`;
}

/** @param {DescribedTopic} topic */
export function deleteTopic(topic) {
  const { name, id } = topic;
  openDialog({
    title: `Delete the topic ${name}`,
    action: () => "Delete the topic",
    destroys: () => true,
    fields: () => [notice(loss(topic), "bad"), input("Type the name of the topic", "name", { required: true })],
    async submit(values) {
      if (values.name?.trim() !== name) throw new Error(`That is not the name of the topic. Type ${name}.`);
      await post("topic/delete", { topic: name, id });
      location.hash = "#/topics";
      return `Deleted the topic ${name}.`;
    },
  });
}
