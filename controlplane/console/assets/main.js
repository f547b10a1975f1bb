// Starts the console, and chooses the page for the address.

import { listenToKeys } from "./core/keys.js";
import { html } from "./core/lit.js";
import { route } from "./core/route.js";
import { startDrawing } from "./core/screen.js";
import { liveSession } from "./core/session.js";
import { aclsPage } from "./pages/acls.js";
import { groupPage } from "./pages/group.js";
import { groupsPage } from "./pages/groups.js";
import { loginPage } from "./pages/login.js";
import { nodePage } from "./pages/node.js";
import { overviewPage } from "./pages/overview.js";
import { topicPage } from "./pages/topic.js";
import { topicsPage } from "./pages/topics.js";
import { transactionsPage } from "./pages/transactions.js";
import { usersPage } from "./pages/users.js";
import { heading } from "./parts/heading.js";
import { shell } from "./parts/shell.js";
import { empty, loaded } from "./parts/states.js";

function page() {
  const { section, name } = route();
  if (section === "") return overviewPage();
  if (section === "topics") return name === undefined ? topicsPage() : topicPage(name);
  if (section === "groups") return name === undefined ? groupsPage() : groupPage(name);
  if (section === "nodes") return name === undefined ? overviewPage() : nodePage(name);
  if (section === "transactions") return transactionsPage();
  if (section === "users") return usersPage();
  if (section === "acls") return aclsPage();
  return [heading("Not found"), empty("This address has no page", html`<a href="#/">Go to the overview</a>`)];
}

function app() {
  const session = liveSession();
  if (!session.data) return html`<main class="alone">${loaded(session, () => "")}</main>`;
  return session.data.logged_in ? shell(session.data, page()) : loginPage(session.data);
}

listenToKeys();
startDrawing(app);
