// The console in Chromium, against real nodes. The tests share two nodes and a tab, and each has its own topics.

import assert from "node:assert/strict";
import { mkdtemp, readdir, readFile, rm, stat } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { gone, launch, shows, Visitor } from "./browser.js";
import { Cluster } from "./cluster.js";
import { startRegistry } from "./registry.js";

const HEADERS = "Headers, one on each line (optional)";
const MARKUP = `<img src=x onerror="window.ran=1"><script>window.ran=1</script>`;

const browser = await launch();
const user = await Visitor.create(browser);
const { page, rows } = user;
const cluster = new Cluster();
const secured = new Cluster();
const store = await mkdtemp(join(tmpdir(), "pollux-console-"));
const TIERING = [
  "remote.log.storage.system.enable=true",
  `tier.store=${store}`,
  "rlmm.config.remote.log.metadata.topic.num.partitions=3",
  "remote.log.manager.task.interval.ms=100",
];

before(() => Promise.all([cluster.start(), secured.startSecured(TIERING)]));
after(() => Promise.all([browser.close(), cluster.stop(), secured.stop()]));
after(() => rm(store, { recursive: true }));

/**
 * @param {string} name
 * @param {() => Promise<void>} steps
 */
function scenario(name, steps) {
  test(name, { timeout: 300_000 }, async (context) => {
    try {
      await steps();
    } catch (error) {
      context.diagnostic(`${page.url()} shows:\n${(await page.innerText("body")).slice(0, 2000)}`);
      throw error;
    } finally {
      user.assertNoProblems();
    }
  });
}

/** @param {number} length */
const numbered = (length, first = 0) => Array.from({ length }, (_, index) => `record ${first + index}.`);

/** @param {"Key" | "Value"} field */
const detail = (field) => user.find("region", field).locator("pre").textContent();

scenario("a user creates a topic, sends a record, finds it, and changes a setting", async () => {
  await user.open(cluster, "topics");
  await user.sees("No topics");
  await user.submit("Create topic", { Name: "bad name", Partitions: "3" });
  await shows(user.find("dialog").getByRole("alert"), "bad name");
  await user.fill({ Name: "orders", "Settings, one on each line (optional)": "retention.ms=2h" });
  await user.press("Create");
  await user.sees("3 partitions");
  await user.sees("No records");

  const value = `{"id":12345678901234567890,"price":1.10,"tags":["a,\\"b",{}]}`;
  await user.submit("Send record", { Key: "needle", Value: value, [HEADERS]: "trace=a=b", Partition: "2" });
  await shows(rows, "needle");
  const stored = await cluster.run("kcat", ["-C", "-t", "orders", "-c1", "-f", "%p %k %h %s"]);
  assert.equal(stored, `2 needle trace=a=b ${value}`);
  await cluster.produce("orders", numbered(20));
  await shows(rows, "record 19.");
  await user.fill({ Filter: "NEEDLE" });
  await user.press("Apply");
  await user.sees("1 record ·");
  await rows.click();
  await page.reload();
  const indented = `{\n  "id": 12345678901234567890,\n  "price": 1.10,\n  "tags": [\n    "a,\\"b",\n    {}\n  ]\n}`;
  assert.equal(await detail("Value"), indented);
  assert.equal(await user.find("searchbox").inputValue(), "NEEDLE");
  await user.assertAccessible();

  await user.find("link", "Settings").click();
  await user.find("checkbox", "Hide defaults").check();
  await shows(rows, "7200000 (2 h)");
  await user.submit("Change retention.ms", { Value: "1h" });
  await shows(rows, "3600000 (1 h)");
  await user.press("Change retention.ms");
  await page.getByLabel("Restore the default").check();
  await user.press("Save");
  await gone(user.find("button", "Change retention.ms"));
});

scenario("the browser seeks by offset and time, and keeps a bounded number of records", async () => {
  await cluster.createTopic("long", numbered(450));
  await user.open(cluster, "topics/long");
  await shows(rows.first(), "record 449.");
  await user.press("Pause");
  const later = Math.floor(Date.now() / 1000) * 1000 + 1000;
  await page.waitForFunction((time) => Date.now() > time, later);
  await cluster.produce("long", numbered(450, 450));
  assert.equal(await rows.count(), 100);
  await user.press("Follow");
  await shows(rows.first(), "record 899.");
  assert.equal(await rows.count(), 500);

  await user.fill({ "Read from": "An offset", Offset: "777" });
  await user.press("Apply");
  await shows(rows.first(), "record 777.");
  await user.press("Read on");
  await user.sees("123 records · oldest first · reached the end");
  const local = await page.evaluate((time) => new Date(time).toLocaleString("sv"), later);
  await user.fill({ "Read from": "A time", Time: local });
  await user.press("Apply");
  await shows(rows.first(), "record 450.");
  await user.fill({ Time: "7d ago" });
  await user.press("Apply");
  await shows(rows.first(), "record 0.");
  await user.open(cluster, `topics/long?from=time&time=${later}`);
  await shows(rows.first(), "record 450.");

  await user.find("link", "Records").click();
  await shows(rows.first(), "record 899.");
  assert.equal(await user.find("combobox").inputValue(), "newest");
  await user.press("Pause");
  await cluster.produce("long", numbered(5000, 900));
  await user.press("Follow");
  await shows(rows.first(), "record 5899.");
  await user.sees("some were skipped");
});

scenario("markup, control characters and binary data are shown as text", async () => {
  await cluster.createTopic("odd.data");
  await user.open(cluster, "topics/odd.data");
  await user.submit("Send record", { Key: MARKUP, Value: `${MARKUP}\u202e\x1b`, [HEADERS]: `<b>name</b>=${MARKUP}` });
  await rows.filter({ hasText: MARKUP }).click();
  assert.equal(await detail("Key"), MARKUP);
  assert.equal(await detail("Value"), `${MARKUP}\\u{202e}\\u{1b}`);
  await shows(user.find("region", "Headers"), `<b>name</b>${MARKUP}`);
  assert.equal(await page.locator("main :is(img, script, b)").count(), 0);

  await user.submit("Send record", { Key: "/wBB", "Key format": "Base64", "Value format": "Tombstone" });
  await rows.filter({ hasText: /Binary ff 00 41\s+Tombstone/ }).click();
  await user.sees("The record is a tombstone");
  const [download] = await Promise.all([page.waitForEvent("download"), user.press("Download")]);
  assert.deepEqual([...(await readFile(await download.path()))], [0xff, 0, 0x41]);

  const group = `../a/%2F%#?b=c&${MARKUP}`;
  await cluster.consume("odd.data", group, 1);
  await user.open(cluster, "groups");
  await user.find("link", group).click();
  await shows(user.figure("Lag"), /^1$/);
  assert.equal(await page.textContent("h1"), group);
  assert.equal(await page.evaluate("window.ran"), undefined);
});

scenario("the lag of a group falls, and a user moves its offsets", async () => {
  await cluster.createTopic("invoices", numbered(30));
  await cluster.consume("invoices", "billing", 5);
  await user.open(cluster, "groups/billing");
  await shows(user.figure("Lag"), /^25$/);
  await user.find("link", "invoices").focus();
  await cluster.consume("invoices", "billing", 15);
  await shows(user.figure("Lag"), /^10$/);
  await user.focusIsOn(user.find("link", "invoices"));

  await user.submit("Move offsets", { "Move to": "The end" });
  await user.sees("Skips 10");
  await user.fill({ "Move to": "An offset", Offset: "12" });
  await user.press("Preview");
  await user.sees("Repeats 8");
  await user.assertAccessible();
  await user.press("Move");
  await shows(user.figure("Lag"), /^18$/);
  assert.equal(await cluster.consume("invoices", "billing", 1), "record 12.\n");

  const member = cluster.client("kcat", [`-Xclient.id=${MARKUP}`, "-G", "billing", "invoices"]);
  await user.find("link", "Members").click();
  await shows(rows.filter({ hasText: MARKUP }), "invoices 0");
  member.kill();
});

scenario("a transaction is listed until it commits", async () => {
  await cluster.createTopic("transfers");
  const commit = cluster.openTransaction("transfers", MARKUP);
  await user.open(cluster, "topics/transfers");
  await shows(rows, "pending");
  await user.find("checkbox", "Committed only").check();
  await user.sees("No records");
  await user.open(cluster, "transactions");
  await shows(rows.filter({ hasText: MARKUP }), /Ongoing\s*transfers 0/);
  commit();
  await user.sees("No open transactions");
});

scenario("the overview has live charts, in both colours and in a narrow window", async () => {
  await cluster.createTopic("load");
  const load = cluster.client("pollux", ["perf", "produce", "--topic=load", "--throughput=20", "--duration=300"]);
  await user.open(cluster);
  await shows(user.figure("Nodes up"), "1 of 1");
  await shows(rows, /Up.* of [\d.,]+ [MG]iB/s);
  const background = () => page.evaluate(() => getComputedStyle(document.body).backgroundColor);
  const light = await background();
  await page.emulateMedia({ colorScheme: "dark" });
  await user.sees("Light colours");
  assert.notEqual(await background(), light);
  await user.assertAccessible();
  await user.press("Light colours");
  await page.reload();
  await shows(user.find("region", "Throughput"), /Produce [\d.]+ KiB\/s/);
  await shows(user.find("region", "Produce latency"), /p99 [\d.]+ [µm]?s/);
  load.kill();
  assert.equal(await background(), light);
  await page.setViewportSize({ width: 360, height: 800 });
  await page.waitForFunction(() => document.documentElement.scrollWidth <= innerWidth);
  await page.setViewportSize({ width: 1280, height: 800 });
});

scenario("the page of a node shows its drives", async () => {
  await user.open(cluster, "nodes/1");
  await shows(user.find("group", "Drives"), /Online.* free of [\d.,]+ [MG]iB/s);
  await user.assertAccessible();
});

scenario("the keyboard is enough", async () => {
  const { keyboard } = page;
  await user.open(cluster, "groups");
  await user.enter(user.find("link", "Skip to the content"));
  await user.focusIsOn(user.find("main"));
  await user.enter(user.find("link", "Topics"));
  await user.enter(user.find("button", "Create topic"));
  await keyboard.press("Escape");
  await user.focusIsOn(user.find("button", "Create topic"));
  await keyboard.type("\ntyped\n");
  for (const key of ["one", "two"]) {
    await user.enter(user.find("button", "Send record"));
    await keyboard.type(`${key}\n`);
    await gone(user.find("dialog"));
  }
  await shows(rows, "two");
  for (const key of ["/", "ArrowDown", "ArrowDown", "Enter"]) await keyboard.press(key);
  assert.equal(await detail("Key"), "one");
  await keyboard.press("Escape");
  await user.focusIsOn(user.find("button", "Offset 0 of partition 0"));
});

scenario("a user without rights sees and changes nothing", async () => {
  await secured.createTopic("salaries", ["confidential", "confidential"]);
  await secured.consume("salaries", "payroll", 1);
  await user.open(secured, "topics/salaries");
  await user.logIn("admin", "wrong");
  await user.find("alert").waitFor();
  await user.logIn("admin");
  await shows(rows, "confidential");
  await user.press("Log out");
  await user.logIn("guest");
  const refusal = "No access";
  await user.sees(refusal);
  assert.doesNotMatch(await page.content(), /confidential/);
  const pages = {
    groups: "No groups",
    "groups/payroll": refusal,
    transactions: "No open transactions",
    "": refusal,
    topics: "No topics",
  };
  for (const [route, text] of Object.entries(pages)) {
    await user.open(secured, route);
    await user.sees(text);
    assert.equal(await page.locator("tr, canvas").count(), 0);
  }

  /**
   * @param {string} button
   * @param {Record<string, string>} values
   */
  async function refused(button, values) {
    await user.submit(button, values);
    if (button === "Move offsets") await user.press("Move");
    await shows(user.find("dialog").getByRole("alert"), /right|authoriz/i);
    await user.press("Cancel");
  }
  await refused("Create topic", { Name: "intruder" });
  // The right to describe reveals the other buttons. The cluster still refuses what they ask.
  const rights = ["--operation=describe", "--operation=describe-configs", "--topic=salaries", "--group=payroll"];
  await secured.run("pollux", ["acl", "create", "guest", ...rights]);
  await user.open(secured, "topics/salaries");
  await refused("Send record", { Value: "forged" });
  await refused("Export", {});
  await refused("Delete", { "Type the name of the topic": "salaries" });
  await user.sees(refusal);
  await user.find("link", "Settings").click();
  await refused("Change retention.ms", { Value: "987654321" });
  await user.open(secured, "groups/payroll");
  await refused("Move offsets", {});
  const { lag } = JSON.parse(await secured.run("pollux", ["group", "describe", "payroll", "--json"]));
  assert.equal(lag, 1);
  assert.doesNotMatch(await secured.run("pollux", ["topic", "list"]), /intruder/);
  assert.doesNotMatch(await secured.run("pollux", ["topic", "describe", "salaries", "--json"]), /987654321/);

  await page.context().clearCookies();
  await user.find("link", "Topics").click();
  await user.find("heading", "Log in").waitFor();
});

scenario("a tiered topic shows its remote size to those who may read it", async () => {
  const settings = ["--set=remote.storage.enable=true", "--set=segment.bytes=1MiB"];
  await secured.run("pollux", ["topic", "create", "archive", "--partitions=2", ...settings]);
  await user.open(secured, "topics/archive");
  await user.logIn("admin");
  await user.find("link", "Partitions").click();
  await user.sees("0 B local · 0 B remote");
  // The second record does not fit into the first segment.
  await secured.run("pollux", ["produce", "archive", "--partition=1"], `${"x".repeat(600 * 1024)}\n`.repeat(2));
  await user.sees("600 KiB remote");
  await user.press("Remote size");
  await shows(rows.first(), /Partition 1.*MiB\s*600 KiB/s);

  const [log] = (await readdir(store, { recursive: true })).filter((file) => file.endsWith(".log"));
  const { size } = await stat(join(store, log));
  const topic = JSON.parse(await secured.run("pollux", ["topic", "describe", "archive", "--json"]));
  const sizes = [topic, ...topic.partitions].map((it) => it.remote_size_bytes);
  assert.deepEqual(sizes, [size, 0, size]);
  assert.match(await secured.run("pollux", ["topic", "describe", "archive"]), /REMOTE-SIZE +600.*SIZE +REMOTE-SIZE/s);

  const rights = ["--operation=describe", "--operation=describe-configs", "--topic=archive"];
  await secured.run("pollux", ["acl", "create", "guest", ...rights]);
  await user.press("Log out");
  await user.logIn("guest");
  await user.sees("remote size unknown");
  await user.press("Log out");
  await user.find("heading", "Log in").waitFor();
});

scenario("a user exports records, and resends them with their exact bytes", async () => {
  const long = `failed ${MARKUP} ${"x".repeat(20_000)}`;
  await cluster.createTopic("dead-letters", ["fine", long, "failed too"]);
  await cluster.createTopic("retries");
  await user.open(cluster, "topics/dead-letters?from=start&filter=failed");
  await user.sees("2 records");
  await user.submit("Export", { "Read from": "A time", Time: "soon" });
  await shows(user.find("dialog").getByRole("alert"), "7d ago");
  await user.assertAccessible();
  await user.fill({ Time: "1d ago" });
  const [download] = await Promise.all([page.waitForEvent("download"), user.press("Download")]);
  assert.equal(download.suggestedFilename(), "dead-letters.jsonl");
  await cluster.run("pollux", ["produce", "retries", "--input=json", `--file=${await download.path()}`]);

  await user.submit("Resend listed", { "To the topic": "retries" });
  await user.sees("Sent 2 records to retries.");
  await rows.first().click();
  await user.submit("Resend", { "To the topic": "retries" });
  await user.sees("partition 0 of retries, at offset 4");
  const stored = await cluster.run("kcat", ["-C", "-t", "retries", "-e"]);
  assert.equal(stored, `${[long, "failed too", long, "failed too", long].join("\n")}\n`);
});

scenario("records with schemas are sent, decoded and filtered, and markup in both stays text", async () => {
  const avro = { type: "record", name: "Note", fields: [{ name: "words", type: { type: "map", values: "long" } }] };
  const json = { title: MARKUP, type: "object", properties: { [MARKUP]: { type: "string" } } };
  const registry = await startRegistry([
    { subject: "notes-value", schemaType: "AVRO", schema: JSON.stringify(avro) },
    { subject: "<b>key", schemaType: "JSON", schema: JSON.stringify(json) },
  ]);
  await cluster.createTopic("notes", ["\0\0\0\0\x09unknown"]);
  await user.open({ url: await cluster.separateConsole(`--schema-registry=${registry}`) }, "topics/notes");
  await rows.filter({ hasText: /Not decoded 00 00 00 00 09/ }).click();
  await shows(user.find("region", "Value").getByRole("alert"), "schema 9");

  const quoted = JSON.stringify(MARKUP);
  const formats = { "Key format": "JSON, by a subject", "Value format": "JSON, by a subject", "Key subject": "<b>key" };
  await user.submit("Send record", {
    ...formats,
    Key: `{${quoted}:1}`,
    Value: `{"words":{${quoted}:9007199254740993}}`,
  });
  await shows(user.find("dialog").getByRole("alert"), /key does not fit.*<img src=x/);
  await user.fill({ Key: `{${quoted}:"<b>"}` });
  await user.press("Send");
  await gone(user.find("dialog"));
  await user.fill({ Filter: "740993" });
  await user.press("Apply");
  await user.sees("1 record ·");
  await rows.filter({ hasText: quoted }).click();
  await shows(user.find("region", "Key"), `JSON Schema ${MARKUP} (schema 2)`);
  assert.equal(await detail("Value"), `{\n  "words": {\n    ${quoted}: 9007199254740993\n  }\n}`);
  assert.equal(await page.locator("main :is(img, script, b)").count(), 0);
  assert.equal(await page.evaluate("window.ran"), undefined);
  await user.assertAccessible();
  await user.find("region", "Value").getByRole("button", { name: "Hex" }).click();
  await shows(user.find("region", "Value"), "000000 00 00 00 00 01");
  await user.find("checkbox", "Raw bytes").check();
  await user.sees("Nothing matches");
});

scenario("a console without a login names the option for destructive actions, and can be read-only", async () => {
  await cluster.createTopic("guarded", ["safe"]);
  await cluster.consume("guarded", "watchers", 1);
  await user.open(cluster, "topics/guarded");
  await user.press("Delete");
  await shows(user.find("dialog"), "start it with --console-allow-destructive");
  await user.press("Close");
  await user.find("link", "ACLs").click();
  await user.sees("ACLs need the authorizer");

  const watching = { url: await cluster.separateConsole("--read-only") };
  const pages = {
    topics: "guarded",
    "topics/guarded?record=0-0": "Download",
    "topics/guarded?tab=settings": "retention.ms",
    "groups/watchers": "End offset",
    users: "No users",
  };
  for (const [route, text] of Object.entries(pages)) {
    await user.open(watching, route);
    await user.sees(text);
    await user.sees("Read-only console");
    assert.equal(await page.getByRole("button", { name: /^(Create|Send|Resend|Trim|Delete|Change|Move)/ }).count(), 0);
  }
  await user.assertAccessible();
});

scenario("an administrator trims and deletes a topic, after seeing what is lost", async () => {
  await secured.createTopic("doomed", numbered(30));
  await user.open(secured, "topics/doomed?tab=settings");
  await user.logIn("admin");
  await user.submit("Change leader.replication.throttled.replicas", { Value: MARKUP });
  await shows(user.find("dialog").getByRole("alert"), /img src=x/);
  await user.press("Cancel");
  await user.find("link", "Records").click();
  await shows(rows, "record 0.");
  await user.submit("Trim", {});
  await user.sees("nothing to delete");
  await user.fill({ "Delete the records before": "An offset", Offset: "end-10" });
  await user.press("Preview");
  await user.sees("This deletes up to 20 records in 1 partition.");
  await user.assertAccessible();
  await user.press("Delete the records");
  await user.sees("10 records · newest first");

  await user.submit("Delete", { "Type the name of the topic": "dommed" });
  await user.sees("That is not the name");
  await user.sees("This deletes 1 partition with up to 10 records");
  await user.fill({ "Type the name of the topic": "doomed" });
  await user.press("Delete the topic");
  await user.sees("Deleted the topic doomed.");
  assert.doesNotMatch(await secured.run("pollux", ["topic", "list"]), /doomed/);
  assert.equal(await page.evaluate("window.ran"), undefined);
  await user.press("Log out");
  await user.find("heading", "Log in").waitFor();
});

scenario("an administrator manages a user and ACLs, whose names have markup", async () => {
  await user.open(secured, "users");
  await user.logIn("admin");
  await user.submit("Create user", { Name: MARKUP, Password: "first", "The same again": "frist" });
  await user.sees("The two passwords differ");
  await user.fill({ "The same again": "first" });
  await user.press("Create");
  await shows(rows.filter({ hasText: MARKUP }), /SCRAM-SHA-256\s*SCRAM-SHA-512/);
  await user.submit(`Change password of ${MARKUP}`, { Password: "second", "The same again": "second" });
  await user.sees("Changed the password");
  await user.assertAccessible();

  await user.find("link", `ACLs of ${MARKUP}`).click();
  await user.submit("Create ACLs", { Principal: MARKUP, Access: "Consume", Topic: "*", Group: `<b>${MARKUP}` });
  await user.sees("Created 3 ACLs.");
  await user.press("Create ACLs");
  await user.fill({ Principal: MARKUP, Access: "Deny operations", Resource: "Cluster" });
  await user.find("checkbox", "Alter configs").check();
  await user.assertAccessible();
  await user.press("Create");
  await shows(rows, /Deny\s*Alter configs\s*Cluster/);
  await user.assertAccessible();
  await rows
    .filter({ hasText: `<b>${MARKUP}` })
    .getByRole("button")
    .click();
  await shows(user.find("dialog"), `<b>${MARKUP}`);
  assert.equal(await page.locator(":is(main, dialog) :is(img, script, b)").count(), 0);
  await user.press("Delete the ACL");
  await user.sees("Deleted the ACL.");
  /** @type {{ operation: string }[]} */
  const left = JSON.parse(await secured.run("pollux", ["acl", "list", MARKUP, "--json"]));
  assert.equal(left.map((acl) => acl.operation).join(), "read,describe,alter-configs");

  await user.press("Log out");
  await user.logIn(MARKUP, "second");
  await user.sees("No access");
  await user.press("Log out");
  await user.logIn("admin");
  await user.find("link", "Users").click();
  await user.submit(`Delete ${MARKUP}`, {});
  await gone(rows.filter({ hasText: MARKUP }));
  assert.equal(await page.evaluate("window.ran"), undefined);
  await user.press("Log out");
  await user.find("heading", "Log in").waitFor();
});

// This test stops `cluster`, so later tests have only `secured`.
scenario("a page keeps its data, and says so, while the console or the cluster is away", async () => {
  await cluster.createTopic("lasting");
  await user.open({ url: await cluster.separateConsole("--timeout=2s") }, "topics");
  await shows(rows, "lasting");
  await page.route("**/api/**", (route) => route.abort());
  await user.find("searchbox").fill("l");
  await user.sees("The console does not answer");
  await page.unrouteAll({ behavior: "wait" });
  await user.find("searchbox").fill("la");
  await gone(user.find("alert"));
  await cluster.stopNodes();
  await user.find("searchbox").fill("las");
  await user.sees("The cluster does not answer. This page shows old data");
  await shows(rows, "lasting");
});

scenario("a topic with 10,000 partitions needs only small answers and pages", async () => {
  // One request creates at most 9,999.
  await secured.createTopic("wide");
  await secured.run("pollux", ["topic", "alter", "wide", "--partitions=10000"]);
  await secured.run("pollux", ["produce", "wide", "--partition=7777"], "far away\n");
  await user.open(secured, "topics/wide");
  await user.logIn("admin");
  await shows(rows, /7777.*far away/s);
  await user.find("link", "Partitions").click();
  const [answer] = await Promise.all([page.waitForResponse(/skip=9950/), user.press("Last")]);
  await shows(rows.last(), "Partition 9999");
  assert.ok((await answer.body()).length < 20_000);
  assert.ok((await page.locator("*").count()) < 1000);
  await user.press("Records");
  await shows(rows.first(), "Partition 7777");
});
