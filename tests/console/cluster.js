// An ephemeral cluster with its console, and the clients that fill it.

/** @import { ChildProcess } from "node:child_process" */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";

const POLLUX = process.env.POLLUX_BIN ?? "pollux";
const LIFE_MAX_MS = 600_000;
/** What a node logs after a panic, or when one of its processes ends unasked. */
const CRASH = /panicked|a process of the node|the console has ended/;

/** @param {string} user */
export const passwordOf = (user) => `secret-of-${user}`;

const SECURED = [
  "listeners=SASL_PLAINTEXT://127.0.0.1:0",
  "sasl.enabled.mechanisms=SCRAM-SHA-256",
  "listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config=" +
    "org.apache.kafka.common.security.scram.ScramLoginModule required;",
  "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
  "super.users=User:admin",
];

export class Cluster {
  /** The address of the console. */
  url = "";
  #bootstrap = "";
  /** @type {string[]} */
  #login = [];
  /** @type {Map<ChildProcess, Promise<string>>} Each process, with what it has printed as errors when it ends. */
  #children = new Map();

  /** @param {string[]} options */
  async start(...options) {
    const quickGroups = "--set=group.initial.rebalance.delay.ms=0";
    const ready = await this.#serve(["start", "--ephemeral", "--console", quickGroups, ...options]);
    this.#bootstrap = ready.bootstrap;
    this.url = ready.console;
  }

  /**
   * Has the super user `admin`, as whom `pollux` runs, and the user `guest` without any right.
   * @param {string[]} settings
   */
  async startSecured(settings = []) {
    const users = ["admin", "guest"].map((user) => `-SSCRAM-SHA-256=[name=${user},password=${passwordOf(user)}]`);
    await this.start(...[...SECURED, ...settings].map((setting) => `--set=${setting}`), ...users);
    this.#login = [
      "security.protocol=SASL_PLAINTEXT",
      "sasl.mechanism=SCRAM-SHA-256",
      "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required " +
        `username="admin" password="${passwordOf("admin")}";`,
    ].map((property) => `--command-property=${property}`);
  }

  /**
   * @param {string[]} options
   * @returns {Promise<string>} The address of a further console, which outlives the nodes.
   */
  async separateConsole(...options) {
    const ready = await this.#serve(["console", "-b", this.#bootstrap, "--listen=127.0.0.1:0", "--json", ...options]);
    return ready.console;
  }

  /**
   * @param {string} program
   * @param {string[]} words
   */
  #spawn(program, words) {
    const child = spawn(program, words, { timeout: LIFE_MAX_MS });
    let errors = "";
    child.stderr.on("data", (data) => (errors += data));
    child.stdin.on("error", (error) => (errors += error));
    this.#children.set(
      child,
      once(child, "close").then(() => `${program} ${words.join(" ")}:\n${errors}`),
    );
    return child;
  }

  /** @param {string[]} words */
  async #serve(words) {
    const child = this.#spawn(POLLUX, words);
    for await (const line of createInterface(child.stdout)) return JSON.parse(line);
    throw new Error(await this.#children.get(child));
  }

  /**
   * Starts a client, which runs until it ends or until `stop`.
   * @param {"pollux" | "kcat"} program
   * @param {string[]} words
   */
  client(program, words) {
    const child =
      program === "kcat"
        ? this.#spawn(program, ["-b", this.#bootstrap, ...words])
        : this.#spawn(POLLUX, [...words, "--bootstrap-server", this.#bootstrap, ...this.#login]);
    child.stdout.resume();
    return child;
  }

  /**
   * Runs a client, and returns its output.
   * @param {"pollux" | "kcat"} program
   * @param {string[]} words
   */
  async run(program, words, input = "") {
    const child = this.client(program, words);
    let output = "";
    child.stdout.setEncoding("utf8").on("data", (data) => (output += data));
    child.stdin.end(input);
    const errors = await this.#children.get(child);
    if (child.exitCode !== 0) throw new Error(errors);
    return output;
  }

  /**
   * @param {string} topic
   * @param {string[]} values
   */
  async createTopic(topic, values = [], partitions = 1) {
    await this.run("pollux", ["topic", "create", topic, `--partitions=${partitions}`]);
    if (values.length > 0) await this.produce(topic, values);
  }

  /**
   * @param {string} topic
   * @param {string[]} values
   */
  produce(topic, values) {
    return this.run("pollux", ["produce", topic], `${values.join("\n")}\n`);
  }

  /**
   * @param {string} topic
   * @param {string} group
   * @param {number} count
   */
  consume(topic, group, count) {
    return this.run("pollux", ["consume", topic, `--group=${group}`, "--from=start", `--count=${count}`]);
  }

  /**
   * Returns the function that commits the transaction.
   * @param {string} topic
   * @param {string} id
   */
  openTransaction(topic, id) {
    const properties = [`-Xtransactional.id=${id}`, `-Xtransaction.timeout.ms=${LIFE_MAX_MS}`];
    const producer = this.client("kcat", ["-P", "-t", topic, ...properties]);
    // kcat reads its input in blocks, and skips empty lines.
    producer.stdin.write(`pending${"\n".repeat(8192)}`);
    return () => producer.stdin.end();
  }

  async stopNodes() {
    const [nodes] = this.#children.keys();
    if (!nodes) return;
    nodes.kill();
    const log = (await this.#children.get(nodes)) ?? "";
    if (nodes.exitCode !== 0 || CRASH.test(log)) throw new Error(`exit code ${nodes.exitCode} of ${log}`);
  }

  async stop() {
    const [, ...clients] = this.#children.keys();
    for (const client of clients) client.kill("SIGKILL");
    await this.stopNodes();
  }
}
