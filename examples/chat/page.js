// Shows a room's last messages, follows it, and scrolls back. It reads from wpd with links that the backend signs.

/** @typedef {{ lsn: number, data: string }} Entry A line of /v1/entries. */

const pageSize = 50;
const retryMs = 1000;

const list = element("ol", HTMLOListElement);
const listTop = element("#top", HTMLDivElement);
const statusLine = element("[role=status]", HTMLParagraphElement);
const form = element("form", HTMLFormElement);
const textInput = element("[name=text]", HTMLInputElement);

/** Where the next EventSource begins: at first the last messages, and then the id of the last event. */
let from = `-${pageSize}`;
/** Where the next older page ends. It is undefined before the first message, and null at the room's beginning. @type {string | null | undefined} */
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

/**
 * @param {string} url
 * @param {RequestInit} [options]
 */
async function request(url, options) {
  const response = await fetch(url, options);
  if (!response.ok) throw new Error(await response.text());
  return response;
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

async function follow() {
  let link;
  try {
    link = await newLink();
  } catch (error) {
    statusLine.textContent = `Reconnecting… ${String(error)}`;
    setTimeout(() => void follow(), retryMs);
    return;
  }
  const events = new EventSource(`${link}&live=sse&from=${encodeURIComponent(from)}`);
  // The first event is a position, so that even a page without messages misses none while it is away.
  events.addEventListener("position", (event) => (from = event.lastEventId));
  events.onmessage = (/** @type {MessageEvent<string>} */ event) => {
    const entry = /** @type {Entry} */ (parse(event.data));
    list.append(render(entry));
    from = event.lastEventId;
    if (olderFrom === undefined) olderFrom = String(entry.lsn);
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
      const failure = /** @type {{ error: string, status: number }} */ (parse(String(event.data)));
      if (failure.status === 401) void follow(); // the link has expired, or its token has ended
      else statusLine.textContent = failure.error;
      return;
    }
    // An EventSource reconnects by itself, unless it is refused, for example because its link has expired meanwhile.
    statusLine.textContent = "Reconnecting…";
    if (events.readyState === EventSource.CLOSED) setTimeout(() => void follow(), retryMs);
  };
}

async function showOlder() {
  if (!olderFrom) return;
  const response = await request(`${await newLink()}&backward&limit=${pageSize}&from=${encodeURIComponent(olderFrom)}`);
  const lines = await response.text();
  for (const line of lines.split("\n").filter(Boolean)) list.prepend(render(/** @type {Entry} */ (parse(line))));
  olderFrom = response.headers.get("Stream-Next-Offset");
}

/** Loads one page at a time, for as long as the top of the list is in view. */
const topObserver = new IntersectionObserver((changes) => {
  if (!changes.at(-1)?.isIntersecting || !olderFrom) return;
  topObserver.disconnect();
  const observe = () => topObserver.observe(listTop);
  showOlder().then(observe, (/** @type {unknown} */ error) => {
    console.warn("Cannot load older messages:", error);
    setTimeout(observe, retryMs);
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
