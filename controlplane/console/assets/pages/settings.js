// The settings of a topic, a node or a group.

/** @import { Resource, Setting } from "../core/types.js" */
/** @import { Layout } from "../parts/table.js" */
import { settingInUnits, words } from "../core/format.js";
import { html } from "../core/lit.js";
import { live } from "../core/poll.js";
import { route } from "../core/route.js";
import { isReadOnly } from "../core/session.js";
import { changeButton } from "../dialogs/buttons.js";
import { changeSetting } from "../dialogs/change-setting.js";
import { badge } from "../parts/badges.js";
import { empty, loaded } from "../parts/states.js";
import { pagedTable, pageOf, searchBar } from "../parts/table.js";
import { muted, text } from "../parts/text.js";

/** @param {Setting} setting */
function shownValue({ name, value, sensitive }) {
  if (sensitive) return muted("Secret");
  if (!value) return muted(value === null ? "Not set" : "Empty");
  const inUnits = settingInUnits(name, value);
  return html`<code>${text(value)}</code> ${inUnits && muted(`(${inUnits})`)}`;
}

/**
 * @param {Resource} resource
 * @returns {Layout<Setting>}
 */
function layout(resource) {
  /** @param {Setting} setting */
  const button = (setting) =>
    changeButton("Change", () => changeSetting(resource, setting), { kind: "link", subject: setting.name });
  return {
    label: "Settings",
    key: (setting) => setting.name,
    columns: [
      { title: "Setting", kind: "name", cell: (setting) => text(setting.name) },
      { title: "Value", kind: "name", cell: shownValue },
      { title: "Source", cell: ({ source, is_default }) => (is_default ? muted(words(source)) : badge(words(source))) },
      {
        title: "Action",
        kind: "number",
        cell: (setting) => (setting.read_only || isReadOnly() ? muted("Read-only") : button(setting)),
      },
    ],
  };
}

/** @param {Resource} resource */
export function settingsView(resource) {
  return loaded(live("settings", resource), ({ settings }) => {
    const shown = route().query.changed ? settings.filter((setting) => setting.source !== "default") : settings;
    const list = pageOf(shown, (setting) => setting.name);
    return [
      searchBar("Search settings", { changed: "Hide defaults" }),
      pagedTable(layout(resource), list, empty("No changed settings", "Each setting has its default.")),
    ];
  });
}
