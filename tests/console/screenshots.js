// Takes a screenshot of each page and dialog, in light and dark colours. Its argument is the folder for them.

import { join } from "node:path";
import { gone, launch, Visitor } from "./browser.js";
import { Cluster } from "./cluster.js";
import { startRegistry } from "./registry.js";
import { openShop } from "./shop.js";

/** So many answers fill the width of a chart. */
const CHART_POLLS = 32;

const folder = process.argv[2];
const browser = await launch();
const user = await Visitor.create(browser);
const { page } = user;
const shop = new Cluster();
const secured = new Cluster();

/** @param {string} name */
async function shoot(name) {
  await gone(page.locator(".loading"));
  await page.mouse.move(0, 0);
  for (const colorScheme of /** @type {const} */ (["light", "dark"])) {
    await page.emulateMedia({ colorScheme });
    await page.locator(`[data-theme=${colorScheme}]`).waitFor();
    await page.screenshot({ path: join(folder, `${name}-${colorScheme}.png`) });
  }
}

/**
 * @param {string} name
 * @param {string} route
 */
async function shootPage(name, route, polls = 0) {
  await user.open(shop, route);
  await user.rows.first().waitFor();
  for (let poll = 0; poll < polls; poll++) await page.waitForResponse(/api\/(charts|group)/);
  await shoot(name);
}

/** @param {string} button */
async function shootDialog(button) {
  await user.press(button);
  await shoot(button.toLowerCase().replace(/\W/g, "-"));
  await user.press("Cancel");
}

async function shootShop() {
  await shop.start("--nodes=3");
  await openShop(shop);
  await shootPage("overview", "", CHART_POLLS);
  await shootPage("node", "nodes/1");
  await shootPage("topics", "topics");
  await shootDialog("Create topic");
  await shootPage("records", "topics/orders");
  await shootDialog("Send record");
  await user.press("Pause");
  await user.rows.nth(3).click();
  await shoot("record");
  await shootPage("partitions", "topics/orders?tab=partitions");
  await shootPage("settings", "topics/orders?tab=settings");
  await shootDialog("Change retention.ms");
  await shootPage("groups", "groups");
  await shootPage("group", "groups/billing", CHART_POLLS / 4);
  await shootPage("members", "groups/billing?tab=members");
  await user.open(shop, "groups/nightly-report");
  await user.submit("Move offsets", {});
  await user.find("button", "Move").waitFor();
  await shoot("move-offsets");
  await shootPage("transactions", "transactions");
  await page.setViewportSize({ width: 400, height: 800 });
  await shootPage("narrow-records", "topics/orders");
  await shootPage("narrow-overview", "", 2);
  await page.setViewportSize({ width: 1280, height: 800 });
  await shop.stop();
  await user.sees("does not answer");
  await shoot("away");
}

async function shootSecured() {
  await secured.startSecured();
  await user.open(secured);
  await shoot("login");
  await user.logIn("guest");
  await user.sees("No access");
  await shoot("no-rights");
  await user.open(secured, "topics");
  await shoot("empty");
  await user.press("Log out");
}

async function shootAdministration() {
  await secured.createTopic("orders", Array(240).fill('{"status":"paid"}'), 1);
  for (const grant of [
    "shop --producer --topic=orders",
    "billing --consumer --topic=orders --group=billing- --prefixed",
    "guest --deny --operation=alter --cluster --host=192.0.2.7",
  ]) {
    await secured.run("pollux", ["acl", "create", ...grant.split(" ")]);
  }
  await user.logIn("admin");
  await user.open(secured, "topics/orders?from=start&record=0-2");
  await shootDialog("Resend");
  await shootDialog("Export");
  await shootDialog("Delete");
  await user.submit("Trim", { "Delete the records before": "An offset", Offset: "200" });
  await user.find("button", "Delete the records").waitFor();
  await shoot("trim");
  await user.open(secured, "users");
  await shoot("users");
  await shootDialog("Create user");
  await user.open(secured, "acls");
  await shoot("acls");
  await shootDialog("Delete deny User:guest alter cluster kafka-cluster");
  await user.press("Create ACLs");
  await user.fill({ Access: "Allow operations" });
  await shoot("create-acls");
  await user.open({ url: await secured.separateConsole("--read-only") }, "topics/orders?record=0-238");
  await user.logIn("admin");
  await user.rows.first().waitFor();
  await shoot("read-only");
}

async function shootSchemas() {
  const fields = Object.entries({ order: "long", status: "string" }).map(([name, type]) => ({ name, type }));
  const schema = JSON.stringify({ type: "record", name: "shop.Order", fields });
  const registry = await startRegistry([{ subject: "paid-value", schemaType: "AVRO", schema }]);
  await secured.createTopic("paid", ["\0\0\0\0\x09lost", "\0\0\0\0\x01\x54\x08paid", "\0\0\0\0\x01\x56\x08sent"]);
  await user.open({ url: await secured.separateConsole(`--schema-registry=${registry}`) }, "topics/paid?record=0-1");
  await user.logIn("admin");
  await user.rows.first().waitFor();
  await shoot("decoded");
  await user.rows.last().click();
  await user.sees("Not decoded:");
  await shoot("not-decoded");
  await user.press("Send record");
  await user.fill({ "Value format": "JSON, by a subject" });
  await shoot("send-encoded");
}

try {
  await shootShop();
  await shootSecured();
  await shootAdministration();
  await shootSchemas();
  user.assertNoProblems();
  console.log(`The screenshots are in ${folder}`);
} finally {
  await Promise.all([browser.close(), shop.stop(), secured.stop()]);
}
