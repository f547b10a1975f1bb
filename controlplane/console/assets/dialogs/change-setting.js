// The dialog that changes one setting, or restores its default.

/** @import { Resource, Setting } from "../core/types.js" */
import { post } from "../core/api.js";
import { settingInUnits } from "../core/format.js";
import { html } from "../core/lit.js";
import { checkBox, input } from "../parts/fields.js";
import { plain, text } from "../parts/text.js";
import { openDialog } from "./dialog.js";

/** @type {Partial<Record<string, string>>} By the last word of a name. */
const EXAMPLES = { ms: "7d or 1h30m", bytes: "64KiB or 5GB" };

/**
 * @param {Resource} resource
 * @param {Setting} setting
 */
export function changeSetting(resource, setting) {
  const { name, sensitive, fallback } = setting;
  const options = { value: setting.value, type: sensitive ? "password" : "text", required: sensitive };
  const example = EXAMPLES[name.split(".").at(-1) ?? ""];
  const restoring = `Restore the default${fallback ? `, ${plain(fallback)}` : ""}`;
  openDialog({
    title: `Change ${name}`,
    action: () => "Save",
    fields({ value = setting.value, restore }) {
      const inUnits = restore ? "" : settingInUnits(name, value);
      return html`
        <fieldset ?disabled=${Boolean(restore)}>
          ${input("Value", "value", options)}
        </fieldset>
        <p class="muted">
          ${inUnits && `That is ${inUnits}.`} ${example && `You can also write ${example}.`}
          The change applies to the ${resource.kind} ${text(resource.name)}.
        </p>
        ${setting.is_default ? "" : checkBox(restoring, "restore")}`;
    },
    async submit({ value, restore }) {
      await post("settings", { ...resource, key: name, value: restore ? undefined : value });
      return restore ? `Restored the default of ${name}.` : `Changed ${name}.`;
    },
  });
}
