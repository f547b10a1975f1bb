// The list of ACLs.

/** @import { Acl } from "../core/types.js" */
/** @import { Layout } from "../parts/table.js" */
import { count, words } from "../core/format.js";
import { html } from "../core/lit.js";
import { live } from "../core/poll.js";
import { isReadOnly } from "../core/session.js";
import { createAcls, deleteAcl, operationName, RESOURCES } from "../dialogs/acls.js";
import { destructiveButton } from "../dialogs/buttons.js";
import { badge } from "../parts/badges.js";
import { heading } from "../parts/heading.js";
import { empty, loaded } from "../parts/states.js";
import { listQuery, pagedTable, searchBar } from "../parts/table.js";
import { muted, text } from "../parts/text.js";

/** @param {Acl} acl */
function resource({ resource_type, resource_name, pattern }) {
  if (resource_type === "cluster" && resource_name === "kafka-cluster" && pattern === "literal") return "Cluster";
  const mark = pattern === "prefixed" ? badge("Prefix") : "";
  return html`${muted(RESOURCES[resource_type])} ${text(resource_name)} ${mark}`;
}

/** @param {Acl} acl */
function deleteButton(acl) {
  const subject = [acl.permission, acl.principal, acl.operation, acl.resource_type, acl.resource_name].join(" ");
  return destructiveButton("Delete", () => deleteAcl(acl), { kind: "link danger", subject });
}

/** @type {Layout<Acl>} */
const ACLS = {
  label: "ACLs",
  key: (acl) => JSON.stringify(acl),
  columns: [
    { title: "Principal", kind: "name", sort: "principal", cell: (acl) => text(acl.principal) },
    {
      title: "Permission",
      sort: "permission",
      cell: ({ permission }) => badge(words(permission), permission === "allow" ? "good" : "bad"),
    },
    { title: "Operation", sort: "operation", cell: (acl) => operationName(acl.operation) },
    { title: "Resource", kind: "name", sort: "resource", cell: resource },
    { title: "Host", cell: ({ host }) => (host === "*" ? muted("Any") : text(host)) },
  ],
};

/** @type {Layout<Acl>} */
const CHANGEABLE_ACLS = {
  ...ACLS,
  columns: [...ACLS.columns, { title: "Action", kind: "number", cell: deleteButton }],
};

export function aclsPage() {
  const acls = live("acls", listQuery());
  const { data } = acls;
  const advice = html`An ACL allows or denies a user an operation.<br /><code>pollux acl create</code> creates them.`;
  const layout = isReadOnly() ? ACLS : CHANGEABLE_ACLS;
  return [
    heading("ACLs", {
      beside: data && badge(count(data.total)),
      action:
        data &&
        destructiveButton("Create ACLs", () => createAcls(data.operations), { kind: "primary", symbol: "plus" }),
    }),
    searchBar("Search principals and resources"),
    loaded(acls, (list) => pagedTable(layout, list, empty("No ACLs", advice, "acls"))),
  ];
}
