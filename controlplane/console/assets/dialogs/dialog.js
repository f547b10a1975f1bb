// A form in a native modal dialog. The browser keeps the focus inside, closes it on Escape, and returns the focus.

/** @import { Values } from "../parts/fields.js" */
import { Failure, refresh, serverEvents } from "../core/api.js";
import { html, render } from "../core/lit.js";
import { valuesOf } from "../parts/fields.js";
import { notice } from "../parts/states.js";
import { text } from "../parts/text.js";
import { announce } from "../parts/toast.js";

/**
 * @typedef {object} Form
 * @property {string} title
 * @property {(values: Values) => unknown} fields
 * @property {(values: Values) => string} [action] The label of the main button. A mere message has none.
 * @property {(values: Values) => boolean} [destroys] Whether the main button deletes something for good.
 * @property {(values: Values) => Promise<string | undefined>} [submit] Its message ends the dialog.
 */

class Dialog {
  #element = document.createElement("dialog");
  #form;
  #busy = false;
  #problem = "";

  /** @param {Form} form */
  constructor(form) {
    this.#form = form;
  }

  open() {
    const life = new AbortController();
    addEventListener("hashchange", () => this.#element.close(), { signal: life.signal });
    serverEvents.addEventListener("expired", () => this.#element.close(), { signal: life.signal });
    this.#element.addEventListener("close", () => {
      life.abort();
      this.#element.remove();
    });
    this.#element.setAttribute("aria-labelledby", "dialog-title");
    this.#draw();
    document.body.append(this.#element);
    this.#element.showModal();
    if (document.activeElement instanceof HTMLInputElement) document.activeElement.select();
  }

  get #values() {
    const form = this.#element.querySelector("form");
    return form ? valuesOf(form) : {};
  }

  /** @param {Event} event */
  async #submit(event) {
    event.preventDefault();
    if (this.#busy) return;
    this.#busy = true;
    this.#problem = "";
    this.#draw();
    try {
      const message = await this.#form.submit?.(this.#values);
      if (message) {
        this.#element.close();
        announce(message);
        refresh();
      }
    } catch (error) {
      this.#problem = Failure.from(error).message;
      if (!this.#element.open) announce(this.#problem);
    }
    this.#busy = false;
    this.#draw();
  }

  #draw() {
    const { title, fields, action, destroys } = this.#form;
    // A double click must not confirm the step that its first click has shown.
    /** @param {MouseEvent} event */
    const once = (event) => event.detail > 1 && event.preventDefault();
    const kind = destroys?.(this.#values) ? "primary danger" : "primary";
    const main = html`<button class=${kind} aria-disabled=${this.#busy} @click=${once}>
      ${this.#busy ? "Working…" : action?.(this.#values)}
    </button>`;
    const leave = this.#busy || !action ? "Close" : "Cancel";
    const content = html`<form @input=${this.#draw} @submit=${this.#submit}>
      <h2 id="dialog-title">${text(title)}</h2>
      ${fields(this.#values)} ${this.#problem && notice(this.#problem, "bad")}
      <div class="buttons">
        <button type="button" @click=${() => this.#element.close()}>${leave}</button>
        ${action && main}
      </div>
    </form>`;
    render(content, this.#element, { host: this });
  }
}

/** @param {Form} form */
export const openDialog = (form) => new Dialog(form).open();
