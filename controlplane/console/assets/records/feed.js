// Reads the records of one selection, and keeps a bounded number of them.

/** @import { KafkaRecord } from "../core/types.js" */
import { Failure, post, serverEvents } from "../core/api.js";
import { Pacer } from "../core/pacer.js";
import { POLL_MS } from "../core/poll.js";
import { redraw } from "../core/screen.js";

const KEPT_MAX = 500;
const BATCH = 100;
/** The rest between two reads at the end of a topic. */
const FOLLOW_MS = 500;

/**
 * @typedef {object} Selection
 * @property {string} topic
 * @property {string} from
 * @property {number} [partition]
 * @property {string} [offset]
 * @property {string} [time]
 * @property {number} [utc_offset]
 * @property {string} [filter]
 * @property {boolean} committed
 * @property {boolean} decode
 */

/** A feed of the newest records follows the end. Any other stops after each batch, and at the end. */
export class Feed {
  /** @type {KafkaRecord[] | undefined} In the order of reading, and without headers. */
  data;
  /** @type {Failure | undefined} */
  failure;
  #progress = { scanned: 0, dropped: 0, atEnd: false, skipped: false, olderUnsearched: false, unavailable: 0 };
  /** @type {string | undefined} */
  #cursor;
  /** The records to read before the feed stops. */
  #wanted = 0;
  #selection;
  #pacer;

  /**
   * @param {Selection} selection
   * @param {AbortSignal} signal
   */
  constructor(selection, signal) {
    this.#selection = selection;
    this.#pacer = new Pacer(signal);
    // The user wants to see the record that they have sent.
    serverEvents.addEventListener("stale", () => this.#progress.atEnd && this.resume(), { signal });
    this.resume();
    this.#run(signal);
  }

  get follows() {
    return this.#selection.from === "newest";
  }

  get running() {
    return this.#wanted > 0;
  }

  get progress() {
    return { ...this.#progress };
  }

  resume() {
    this.#wanted = this.follows ? Infinity : BATCH;
    this.#pacer.wake();
    redraw();
  }

  pause() {
    this.#wanted = 0;
    redraw();
  }

  /** @param {AbortSignal} signal */
  async #run(signal) {
    while (!signal.aborted) {
      try {
        if (this.running) await this.#read();
      } catch (error) {
        this.#fail(Failure.from(error));
      }
      redraw();
      await this.#pacer.rest(this.#restTime());
    }
  }

  #restTime() {
    if (!this.running) return Infinity;
    if (this.failure) return POLL_MS;
    return this.#progress.atEnd ? FOLLOW_MS : 0;
  }

  /** @param {Failure} failure */
  #fail(failure) {
    this.failure = failure;
    if (failure.isTemporary) return;
    this.data = undefined;
    this.#cursor = undefined;
  }

  async #read() {
    const cursor = this.#cursor;
    const tailing = this.follows && cursor !== undefined;
    const limit = tailing ? KEPT_MAX : Math.min(this.#wanted, BATCH);
    let answer = await post("records/read", { ...this.#selection, cursor, limit });
    // A page cannot show each record of a busy topic. It would fall ever further behind, so it jumps to the end.
    const jumps = tailing && !answer.at_end && !this.#selection.filter;
    if (jumps) answer = await post("records/read", { ...this.#selection, limit: BATCH });
    this.failure = undefined;
    // After a pause, the rows stand still. The old cursor reads these records again.
    if (!this.running && this.data) return;
    const records = [
      ...(jumps ? [] : (this.data ?? [])),
      ...answer.records.map((record) => ({ ...record, headers: [] })),
    ];
    this.data = records.slice(-KEPT_MAX);
    this.#cursor = answer.cursor;
    this.#wanted = answer.at_end && !this.follows ? 0 : this.#wanted - answer.records.length;
    this.#progress.scanned += answer.scanned;
    this.#progress.dropped += records.length - this.data.length;
    this.#progress.atEnd = answer.at_end;
    this.#progress.skipped ||= jumps;
    this.#progress.olderUnsearched ||= this.follows && !tailing && answer.partial;
    this.#progress.unavailable = answer.unavailable;
  }
}
