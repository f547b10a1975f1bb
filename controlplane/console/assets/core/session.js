// Who the visitor is, and what the operator lets visitors do. The server enforces it, and the pages only show it.

import { live } from "./poll.js";

const SESSION_POLL_MS = 30_000;

export const liveSession = () => live("session", {}, SESSION_POLL_MS);

export const isReadOnly = () => Boolean(liveSession().data?.read_only);
