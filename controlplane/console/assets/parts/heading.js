// The top of a page: its title, its main figures and its tabs.

import { words } from "../core/format.js";
import { html, nothing } from "../core/lit.js";
import { here, route } from "../core/route.js";
import { plain, text } from "./text.js";

/**
 * Also names the window.
 * @param {string} title
 * @param {{ parent?: string, beside?: unknown, action?: unknown }} parts
 */
export function heading(title, { parent, beside, action } = {}) {
  const windowTitle = `${plain(title)} · Pollux`;
  if (document.title !== windowTitle) document.title = windowTitle;
  return html`<div class="heading">
    ${parent && html`<a class="parent" href="#/${parent}">${words(parent)}</a><span class="muted">/</span>`}
    <h1>${text(title)}</h1>
    ${beside}
    <div class="end actions">${action}</div>
  </div>`;
}

/** @param {Record<string, unknown>} values By their labels. */
export function figures(values) {
  return html`<dl class="figures card">
    ${Object.entries(values).map(([label, value]) => html`<div><dt>${label}</dt><dd>${value}</dd></div>`)}
  </dl>`;
}

/**
 * The links to all tabs, and the content of the one that the address names. The first is the default.
 * @param {Record<string, () => unknown>} views
 */
export function tabs(views) {
  const names = Object.keys(views);
  const current = names.find((name) => name === route().query.tab) ?? names[0];
  const links = names.map(
    (tab) => html`<a href=${here({ tab })} aria-current=${tab === current ? "page" : nothing}>${words(tab)}</a>`,
  );
  return html`<nav class="tabs" aria-label="Views">${links}</nav>${views[current]()}`;
}
