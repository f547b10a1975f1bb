// The record browser: the selection, the list of records, and the details of one.

/** @import { DescribedTopic, KafkaRecord, Topic } from "../core/types.js" */
/** @import { Selection } from "./feed.js" */
import { bytes, count, counted, localTime } from "../core/format.js";
import { guard, html, nothing, repeat } from "../core/lit.js";
import { changeQuery, route } from "../core/route.js";
import { focusSoon, held } from "../core/screen.js";
import { changeButton } from "../dialogs/buttons.js";
import { exportRecords } from "../dialogs/export-records.js";
import { resendRecords } from "../dialogs/resend-records.js";
import { badge } from "../parts/badges.js";
import { icon } from "../parts/icons.js";
import { empty, loaded } from "../parts/states.js";
import { muted, text } from "../parts/text.js";
import { preview } from "./data.js";
import { idOf, recordDetails } from "./details.js";
import { Feed } from "./feed.js";
import { selectionForm, selectionOf } from "./selection.js";

const COLUMNS = ["Offset", "Partition", "Time", "Key", "Value", "Size"];

/** A feed lasts for one generation. */
let generation = 0;

/** Lets the list read anew, because some of its records may be deleted. */
export function forgetRecords() {
  generation++;
  changeQuery({ record: "" });
}

/**
 * @param {KafkaRecord} record
 * @param {boolean} chosen
 */
function row(record, chosen) {
  function open() {
    changeQuery({ record: idOf(record) });
    focusSoon("details");
  }
  const label = `Offset ${record.offset} of partition ${record.partition}`;
  return html`<tr aria-current=${chosen || nothing} @click=${open}>
    <td><button id="record-${idOf(record)}" class="link" aria-label=${label}>${record.offset}</button></td>
    <td>${record.partition}</td>
    <td class="time muted">${localTime(record.timestamp)}</td>
    <td class="key">${preview(record.key)}</td>
    <td class="value">${record.value ? preview(record.value) : badge("Tombstone")}</td>
    <td class="size muted">${bytes(record.value?.size)}</td>
  </tr>`;
}

/**
 * @param {Feed} feed
 * @param {KafkaRecord[]} records
 */
function list(feed, records) {
  const chosen = route().query.record;
  const rows = repeat(feed.follows ? records.toReversed() : records, idOf, (record) => {
    const isChosen = idOf(record) === chosen;
    return guard([record, isChosen], () => row(record, isChosen));
  });
  const headers = COLUMNS.map((title) => html`<th scope="col" class=${title.toLowerCase()}>${title}</th>`);
  // New records would push away the row that the user has reached.
  const standStill = () => feed.follows && feed.pause();
  return html`<div class="card scrolls">
    <table class="records" aria-label="Records">
      <thead><tr>${headers}</tr></thead>
      <tbody @focusin=${standStill} @pointerdown=${standStill}>${rows}</tbody>
    </table>
  </div>`;
}

/**
 * @param {Feed} feed
 * @param {Selection} selection
 */
function noRecords(feed, { topic, filter }) {
  if (feed.running && !feed.progress.atEnd) return html`<div class="loading">Searching…</div>`;
  if (filter) return empty("Nothing matches", html`No searched record contains “${text(filter)}”.`, "search");
  if (!feed.follows) return empty("No records", "The topic has no record from this position on.");
  return empty("No records", html`<code>echo hello | pollux produce ${text(topic)}</code> sends one.`);
}

/**
 * @param {Topic} topic
 * @param {Feed} feed
 * @param {Selection} selection
 */
function listActions(topic, feed, selection) {
  function resend() {
    feed.pause();
    resendRecords(topic.name, feed.data ?? []);
  }
  return html`<div class="end actions">
    ${feed.data?.length ? changeButton("Resend listed", resend) : ""}
    <button @click=${() => exportRecords(topic, selection)}>${icon("download")}Export</button>
  </div>`;
}

/**
 * @param {Topic} topic
 * @param {Feed} feed
 * @param {Selection} selection
 */
function statusBar(topic, feed, selection) {
  const { filter } = selection;
  const { scanned, dropped, atEnd, skipped, olderUnsearched, unavailable } = feed.progress;
  const facts = [
    `${dropped > 0 ? "The last " : ""}${counted(feed.data?.length ?? 0, "record")}`,
    feed.follows ? "newest first" : "oldest first",
    filter && `${count(scanned)} searched`,
    skipped && "some were skipped to keep up",
    olderUnsearched && "the search did not reach the start",
    atEnd && !feed.follows && "reached the end",
  ];
  const resume = feed.follows ? "Follow" : "Read on";
  const searchAll = html`<button class="link" @click=${() => changeQuery({ from: "start" })}>
    Search from the start
  </button>`;
  return html`<div class="toolbar feed">
    <button @click=${() => (feed.running ? feed.pause() : feed.resume())}>
      ${feed.running ? [icon("pause"), "Pause"] : [icon("play"), resume]}
    </button>
    ${feed.follows && feed.running && !feed.failure ? badge("Live", "good") : ""}
    ${unavailable > 0 ? badge(`${counted(unavailable, "partition")} unavailable`, "bad") : ""}
    ${feed.data && muted(facts.filter(Boolean).join(" · "))} ${filter && feed.follows ? searchAll : ""}
    ${listActions(topic, feed, selection)}
  </div>`;
}

/** @param {DescribedTopic} topic */
export function recordBrowser(topic) {
  const selection = selectionOf(topic);
  const feed = held(["feed", selection, generation], (signal) => new Feed(selection, signal));
  const chosen = route().query.record?.match(/^\d+-\d+$/)?.[0];
  return html`${selectionForm(topic, selection)} ${statusBar(topic, feed, selection)}
    <div class="browser">
      <div class="list">
        ${loaded(feed, (records) => (records.length > 0 ? list(feed, records) : noRecords(feed, selection)))}
      </div>
      ${chosen && recordDetails(selection, chosen)}
    </div>`;
}
