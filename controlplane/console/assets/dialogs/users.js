// The dialogs that create a user, change a password, and delete a user.

/** @import { Values } from "../parts/fields.js" */
import { post } from "../core/api.js";
import { html } from "../core/lit.js";
import { liveSession } from "../core/session.js";
import { input, select } from "../parts/fields.js";
import { notice } from "../parts/states.js";
import { openDialog } from "./dialog.js";

const MECHANISMS = { "": "Both", "SCRAM-SHA-512": "SCRAM-SHA-512", "SCRAM-SHA-256": "SCRAM-SHA-256" };
const SECRET = { type: "password", required: true, autocomplete: "new-password" };

const passwordFields = () =>
  html`<div class="row">${input("Password", "password", SECRET)} ${input("The same again", "again", SECRET)}</div>`;

/** @param {Values} values */
function passwordOf({ password, again }) {
  if (password !== again) throw new Error("The two passwords differ. Type them again.");
  return password;
}

/** @param {string} name */
const isVisitor = (name) => liveSession().data?.user === name;

export function createUser() {
  openDialog({
    title: "Create a user",
    action: () => "Create",
    fields: () => html`
      <div class="row">
        ${input("Name", "name", { required: true })} ${select("Mechanism", "mechanism", MECHANISMS)}
      </div>
      ${passwordFields()}
      <p class="muted">The cluster gets only a salted hash of the password. ACLs give the user rights.</p>`,
    async submit(values) {
      const name = values.name?.trim();
      await post("users", { name, password: passwordOf(values), mechanism: values.mechanism || undefined });
      return `Created the user ${name}.`;
    },
  });
}

/** @param {string} name */
export function changePassword(name) {
  const warning = isVisitor(name) ? notice("This is your own login. You must log in again within 2 minutes.") : "";
  openDialog({
    title: `Change the password of ${name}`,
    action: () => "Save",
    fields: () => html`${warning} ${passwordFields()}
      <p class="muted">The old password stops working for all mechanisms. Open connections stay.</p>`,
    async submit(values) {
      await post("user/password", { name, password: passwordOf(values) });
      return `Changed the password of ${name}.`;
    },
  });
}

/** @param {string} name */
export function deleteUser(name) {
  const loss = isVisitor(name) ? "This is your own login. You can" : "The user can";
  openDialog({
    title: `Delete the user ${name}`,
    action: () => "Delete the user",
    destroys: () => true,
    fields: () => notice(`${loss} no longer log in with SCRAM. The user's ACLs and open connections stay.`, "bad"),
    async submit() {
      await post("user/delete", { name });
      return `Deleted the user ${name}.`;
    },
  });
}
