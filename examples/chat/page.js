// Shows a room's last messages, follows it, and scrolls back. It reads from wpd with links that the backend signs.

/** @typedef {{ data: string }} Entry A line of /v1/entries. */
/** @typedef {{ error: string, status: number }} Failure The data of an error event. */

const pageSize = 50;
const retryMs = 1000;

const list = element("ol", HTMLOListElement);
const listTop = element("#top", HTMLDivElement);
const statusLine = element("[role=status]", HTMLParagraphElement);
const form = element("form", HTMLFormElement);
const textInput = element("[name=text]", HTMLInputElement);

/** Where the next EventSource begins: at first the last messages, and then the id of the last event. */
let from = `-${pageSize}`;
/** Where the next older page ends. It is undefined before the first event, and null at the room's beginning. @type {string | null | undefined} */
let olderFrom;
let hasCaughtUp = false;

/**
 * @template {Element} T
 * @param {string} selector
 * @param {new () => T} kind
 */
function element(selector, kind) {
  const found = document.querySelector(selector);
  if (!(found instanceof kind)) throw new Error(`the page lacks ${selector}`);
  return found;
}

/** @type {(text: string) => unknown} */
const parse = JSON.parse;

/** An answer that asking again cannot change. */
class RefusedError extends Error {}

/**
 * @param {string} url
 * @param {RequestInit} [options]
 */
async function request(url, options) {
  const response = await fetch(url, options);
  if (response.ok) return response;
  const why = await response.text();
  const mayPass = response.status === 401 || response.status === 429 || response.status >= 500; // 401: with a new link
  throw mayPass ? new Error(why) : new RefusedError(why);
}

async function newLink() {
  const response = await request(`link${location.search}`);
  return response.text();
}

/** @param {Entry} entry */
function render(entry) {
  const message = /** @type {{ author: string, text: string }} */ (parse(entry.data));
  const author = document.createElement("b");
  author.textContent = message.author;
  const item = document.createElement("li");
  item.append(author, " ", message.text); // strings become text nodes, never markup
  return item;
}

/** @param {string} why */
function followLater(why) {
  statusLine.textContent = `Reconnecting… ${why}`;
  setTimeout(() => void follow(), retryMs);
}

/** Drops all messages, because the room may no longer have them. */
function reset() {
  topObserver.disconnect();
  list.replaceChildren();
  from = `-${pageSize}`;
  olderFrom = undefined;
  hasCaughtUp = false;
}

/**
 * @param {Failure} failure
 * @param {boolean} wasAccepted whether the link has worked
 */
function handleFailure({ status, error }, wasAccepted) {
  const positionIsGone = status === 404 || status === 410; // after a deletion, a trim or a recovery from a backup
  if (status === 401 && wasAccepted) {
    void follow(); // the link has expired, or its token has ended
  } else if (status === 401) {
    followLater(error);
  } else if (positionIsGone && hasCaughtUp) {
    // If the new start fails too, it has not caught up, so this does not repeat.
    reset();
    followLater(error);
  } else {
    statusLine.textContent = error;
  }
}

async function follow() {
  let link;
  try {
    link = await newLink();
  } catch (error) {
    if (error instanceof RefusedError) statusLine.textContent = error.message;
    else followLater(String(error));
    return;
  }
  const events = new EventSource(`${link}&live=sse&from=${encodeURIComponent(from)}`);
  let wasAccepted = false;
  // The first event is a position, so that even a page without messages misses none while it is away.
  events.addEventListener("position", (event) => {
    wasAccepted = true;
    from = event.lastEventId;
    if (olderFrom === undefined) olderFrom = from;
  });
  events.onmessage = (/** @type {MessageEvent<string>} */ event) => {
    const entry = /** @type {Entry} */ (parse(event.data));
    list.append(render(entry));
    from = event.lastEventId;
  };
  events.addEventListener("caught_up", () => {
    statusLine.textContent = "Live";
    if (!hasCaughtUp) topObserver.observe(listTop);
    hasCaughtUp = true;
  });
  events.addEventListener("end", () => {
    events.close();
    statusLine.textContent = "The room is closed.";
  });
  events.onerror = (event) => {
    if (event instanceof MessageEvent) {
      events.close();
      handleFailure(/** @type {Failure} */ (parse(String(event.data))), wasAccepted);
    } else if (events.readyState === EventSource.CLOSED) {
      followLater(""); // for example, a proxy has answered in place of wpd
    } else {
      statusLine.textContent = "Reconnecting…"; // the EventSource does that itself
    }
  };
}

async function showOlder() {
  const before = olderFrom;
  if (!before) return;
  const response = await request(`${await newLink()}&backward&limit=${pageSize}&from=${encodeURIComponent(before)}`);
  const lines = await response.text();
  if (olderFrom !== before) return; // the page has started anew meanwhile
  for (const line of lines.split("\n").filter(Boolean)) list.prepend(render(/** @type {Entry} */ (parse(line))));
  olderFrom = response.headers.get("Stream-Next-Offset");
}

/** Loads one page at a time, for as long as the top of the list is in view. */
const topObserver = new IntersectionObserver((changes) => {
  if (!changes.at(-1)?.isIntersecting || !olderFrom) return;
  topObserver.disconnect();
  const observe = () => {
    if (hasCaughtUp) topObserver.observe(listTop);
  };
  showOlder().then(observe, (/** @type {unknown} */ error) => {
    console.warn("Cannot load older messages:", error);
    if (error instanceof RefusedError) statusLine.textContent = `Cannot load older messages: ${error.message}`;
    else setTimeout(observe, retryMs);
  });
});

async function send() {
  const text = textInput.value;
  const body = new URLSearchParams({ author: element("[name=author]", HTMLInputElement).value, text });
  textInput.value = "";
  try {
    await request(`messages${location.search}`, { method: "POST", body });
  } catch (error) {
    textInput.value ||= text;
    statusLine.textContent = `The message may not have been sent. ${String(error)}`;
  }
}

form.addEventListener("submit", (event) => {
  event.preventDefault();
  void send();
});
await follow();
