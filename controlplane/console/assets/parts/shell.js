// The frame around each page: the navigation, the switch for colours, and the user.

/** @import { Session } from "../core/types.js" */
import { Failure, post, refresh } from "../core/api.js";
import { words } from "../core/format.js";
import { html, keyed, nothing } from "../core/lit.js";
import { route } from "../core/route.js";
import { focusSoon, redraw } from "../core/screen.js";
import { isDark, switchTheme, themeEvents } from "../core/theme.js";
import { icon } from "./icons.js";
import { text } from "./text.js";
import { announce, toast } from "./toast.js";

const SECTIONS = /** @type {const} */ (["overview", "topics", "groups", "transactions", "users", "acls"]);

themeEvents.addEventListener("change", redraw);

export const brand = () => html`<div class="brand"><img src="icon.svg" alt="" width="28" height="28" />Pollux</div>`;

/** @param {Event} event */
function skip(event) {
  event.preventDefault();
  focusSoon("content");
}

function logOut() {
  post("logout", {}).then(refresh, (error) => announce(`You are still logged in. ${Failure.from(error).message}`));
}

/** @param {(typeof SECTIONS)[number]} section */
function sectionLink(section) {
  const current = SECTIONS.find((name) => name === route().section) ?? "overview";
  const path = section === "overview" ? "" : section;
  return html`<a href="#/${path}" aria-current=${section === current ? "page" : nothing}>
    ${icon(section)}${section === "acls" ? "ACLs" : words(section)}
  </a>`;
}

/**
 * @param {Session} session
 * @param {unknown} page
 */
export function shell(session, page) {
  const { section, name } = route();
  return html`<div class="shell">
    <header class="sidebar">
      <a class="skip" href="#content" @click=${skip}>Skip to the content</a>
      ${brand()}
      ${session.read_only ? html`<p class="mode warn">${icon("lock")}Read-only console</p>` : ""}
      <nav aria-label="Sections">${SECTIONS.map(sectionLink)}</nav>
      <div class="account">
        <button @click=${switchTheme}>${icon(isDark() ? "sun" : "moon")}${isDark() ? "Light" : "Dark"} colours</button>
        ${session.login_required ? html`<button @click=${logOut}>${icon("logout")}Log out</button>` : ""}
        <small>${session.user && html`<b>${text(session.user)}</b> · `}Pollux ${session.version}</small>
      </div>
    </header>
    <main id="content" tabindex="-1">${keyed(`${section}/${name}`, page)}</main>
    ${toast()}
  </div>`;
}
