// The list of users that log in with SCRAM.

/** @import { User } from "../core/types.js" */
/** @import { Layout } from "../parts/table.js" */
import { count } from "../core/format.js";
import { html } from "../core/lit.js";
import { live } from "../core/poll.js";
import { queryString } from "../core/route.js";
import { destructiveButton } from "../dialogs/buttons.js";
import { changePassword, createUser, deleteUser } from "../dialogs/users.js";
import { badge } from "../parts/badges.js";
import { heading } from "../parts/heading.js";
import { empty, loaded } from "../parts/states.js";
import { listQuery, pagedTable, searchBar } from "../parts/table.js";
import { plain, text } from "../parts/text.js";

/** @param {User} user */
function actions({ name }) {
  return html`<div class="actions">
    <a href="#/acls${queryString({ search: `User:${name}` })}" aria-label="ACLs of ${plain(name)}">ACLs</a>
    ${destructiveButton("Change password", () => changePassword(name), { kind: "link", subject: `of ${name}` })}
    ${destructiveButton("Delete", () => deleteUser(name), { kind: "link danger", subject: name })}
  </div>`;
}

/** @param {User} user */
const iterations = ({ credentials }) => [...new Set(credentials.map((it) => count(it.iterations)))].join(" and ");

/** @type {Layout<User>} */
const USERS = {
  label: "Users",
  key: (user) => user.name,
  columns: [
    { title: "Name", kind: "name", sort: "name", cell: (user) => text(user.name) },
    { title: "Mechanisms", cell: (user) => user.credentials.map(({ mechanism }) => [badge(mechanism), " "]) },
    { title: "Iterations", kind: "number", cell: iterations },
    { title: "Actions", kind: "number", cell: actions },
  ],
};

export function usersPage() {
  const users = live("users", listQuery());
  const advice = html`This list has the users that log in with SCRAM.<br /><code>pollux user create NAME</code> creates
    one.`;
  return [
    heading("Users", {
      beside: users.data && badge(count(users.data.total)),
      action: users.data && destructiveButton("Create user", createUser, { kind: "primary", symbol: "plus" }),
    }),
    searchBar("Search users"),
    loaded(users, (list) => pagedTable(USERS, list, empty("No users", advice, "users"))),
  ];
}
