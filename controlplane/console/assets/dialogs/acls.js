// The dialogs that create ACLs, and delete one.

/** @import { Acl, Operations } from "../core/types.js" */
/** @import { Values } from "../parts/fields.js" */
import { post } from "../core/api.js";
import { counted, words } from "../core/format.js";
import { html, keyed } from "../core/lit.js";
import { checkBox, input, select } from "../parts/fields.js";
import { notice } from "../parts/states.js";
import { text } from "../parts/text.js";
import { openDialog } from "./dialog.js";

const ACCESS = { producer: "Produce", consumer: "Consume", allow: "Allow operations", deny: "Deny operations" };
const NAME = { required: true, placeholder: "A name, or * for all" };

/** @type {Record<string, string>} */
export const RESOURCES = {
  topic: "Topic",
  group: "Group",
  cluster: "Cluster",
  "transactional-id": "Transactional ID",
  "delegation-token": "Delegation token",
  user: "Token owner",
};

/** @param {string} operation */
export const operationName = (operation) => words(operation.replaceAll("-", " "));

/** @param {string} access */
function roleFields(access) {
  const isProducer = access === "producer";
  const second = isProducer
    ? input("Transactional ID", "transactional-id", { placeholder: "None" })
    : input("Group", "group", { placeholder: "None" });
  const rights = isProducer
    ? "Allows write, describe and create on the topic, and write and describe on the transactional ID."
    : "Allows read and describe on the topic, and read on the group.";
  return html`<div class="row">${input("Topic", "topic", NAME)} ${keyed(access, second)}</div>
    <p class="muted">${rights}</p>`;
}

/**
 * @param {string} kind
 * @param {string[]} operations
 */
function operationFields(kind, operations) {
  const boxes = operations.map((operation) => checkBox(operationName(operation), `may-${operation}`));
  return html`<div class="row">
      ${select("Resource", "kind", RESOURCES)} ${kind === "cluster" ? "" : input("Name", "name", NAME)}
    </div>
    <div class="choices" role="group" aria-label="Operations">${keyed(kind, boxes)}</div>`;
}

/** @param {Values} values */
function grantOf(values) {
  const { access = "", kind, name } = values;
  if (access === "producer" || access === "consumer") {
    const named = ["topic", "group", "transactional-id"].filter((field) => values[field]);
    return { [access]: true, resources: named.map((field) => ({ kind: field, name: values[field]?.trim() })) };
  }
  const operations = Object.keys(values).flatMap((field) => field.match(/^may-(.*)/)?.[1] ?? []);
  return { deny: access === "deny", resources: [{ kind, name: name?.trim() }], operations };
}

/** @param {Operations} operations */
export function createAcls(operations) {
  openDialog({
    title: "Create ACLs",
    action: () => "Create",
    fields: ({ access = "producer", kind = "topic" }) => html`
      <div class="row">
        ${input("Principal", "principal", { required: true, placeholder: "alice, User:alice, or * for all" })}
        ${select("Access", "access", ACCESS)}
      </div>
      ${["producer", "consumer"].includes(access) ? roleFields(access) : operationFields(kind, operations[kind])}
      ${input("From the host", "host", { placeholder: "Any IP address" })}
      ${checkBox("The names are prefixes", "prefixed")}`,
    async submit(values) {
      const { acls } = await post("acls", {
        ...grantOf(values),
        principal: values.principal?.trim(),
        host: values.host?.trim() || undefined,
        prefixed: Boolean(values.prefixed),
      });
      return `Created ${counted(acls.length, "ACL")}.`;
    },
  });
}

/** @param {Acl} acl */
export function deleteAcl(acl) {
  const facts = {
    Principal: acl.principal,
    Permission: words(acl.permission),
    Operation: operationName(acl.operation),
    [RESOURCES[acl.resource_type]]: acl.resource_name,
    Pattern: words(acl.pattern),
    Host: acl.host,
  };
  const effect =
    acl.permission === "allow"
      ? "Clients lose this right at once, unless another ACL gives it."
      : "Clients get this right at once, if another ACL allows it.";
  openDialog({
    title: "Delete an ACL",
    action: () => "Delete the ACL",
    destroys: () => true,
    fields: () => html`<dl class="facts">
        ${Object.entries(facts).map(([label, value]) => html`<dt>${label}</dt><dd>${text(value)}</dd>`)}
      </dl>
      ${notice(effect, "bad")}`,
    async submit() {
      await post("acls/delete", { acls: [acl] });
      return "Deleted the ACL.";
    },
  });
}
